/** Replaces each line break with a space, so that a value from outside cannot add a line to the text around it. */
export function toOneLine(text: string): string {
  return text.replaceAll(/\r\n|[\n\v\f\r\u0085\u2028\u2029]/g, ' ')
}
