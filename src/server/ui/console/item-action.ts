import type { AuditedChange } from '../../operations/audit/audited-change.ts'
import { formatCountWithNoun } from '../format.ts'
import type { ConfirmationPageOptions } from './action.ts'
import type { ConsoleItem } from './console-item.ts'
import type { ConsolePageContext, RenderedConsolePage } from './console-page.ts'

/** Something that an operator does to one item: its preview, and the work. */
export interface ItemAction {
  /** True if it acts on one ref of a repository. The other actions ignore a ref. */
  readonly usesRef?: boolean
  readonly describe: (
    context: ConsolePageContext,
    subject: ConsoleItem,
  ) => Promise<Pick<ConfirmationPageOptions, 'effects' | 'options' | 'button' | 'isDangerous'>>
  readonly run: (
    context: ConsolePageContext,
    subject: ConsoleItem,
    form: URLSearchParams,
    audit: AuditedChange,
  ) => Promise<RenderedConsolePage | string>
}

export function formatArchiveCount(count: number): string {
  return formatCountWithNoun(count, 'archive')
}
