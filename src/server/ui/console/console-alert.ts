/** Something that an operator should look at. */
export interface ConsoleAlert {
  readonly severity: 'bad' | 'warn'
  readonly title: string
  readonly text: string
  readonly link?: { readonly label: string; readonly href: string }
}
