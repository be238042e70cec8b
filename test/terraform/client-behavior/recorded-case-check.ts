import type { RecordedHashCase, RecordedProtocolCase } from './recorded-cases.ts'
import type { ValidatingMirrorSetup } from './validating-setup.ts'

/** What one recorded case requires of the mirror. */
export interface RecordedCaseCheck<Recorded> {
  /** Its name in the recording. */
  readonly name: string
  /** The recorded outcome. */
  readonly client: 'installs' | 'fails'
  /**
   * `ours`: the mirror responds in this form.
   * `avoided`: no response of the mirror has this form, or its effect on a client.
   * `client`: the outcome depends only on the client, and the check shows that the mirror's part is correct.
   */
  readonly stance: 'ours' | 'avoided' | 'client'
  /** The property of the mirror's responses that is checked. Used in the test title. */
  readonly guarantee: string
  /** Reproduces the case at the origin, and checks what a client gets from the mirror. */
  readonly check: (setup: ValidatingMirrorSetup, recorded: Recorded) => Promise<unknown>
}

export type HashCaseCheck = RecordedCaseCheck<RecordedHashCase>
export type ProtocolCaseCheck = RecordedCaseCheck<RecordedProtocolCase>
