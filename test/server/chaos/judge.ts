import { Violation } from './answer-format.ts'
import { ArchiveJudge } from './archive-judge.ts'
import type { ChaosMirror } from './chaos-mirror.ts'
import type { Answer } from './client.ts'
import { ContentJudge } from './content-judge.ts'
import { DocumentJudge } from './document-judge.ts'
import { FailureJudge } from './failure-judge.ts'
import type { Knowledge } from './knowledge.ts'
import type { MachineWatch } from './machine-watch.ts'
import type { Circumstances } from './mirror-history.ts'
import type { Question } from './question.ts'
import { Reasons } from './reasons.ts'
import type { Span } from './timeline.ts'
import type { World } from './world.ts'

/** The mirror must send metadata within 8 s. The rest is for the round trip. */
const MAX_METADATA_MS = 10_000

/**
 * Checks responses against the documented statuses and the published bytes. It treats the mirror as a black box, and
 * knows only the origin's history and earlier responses. If design or timing permits several responses, it accepts
 * exactly those.
 */
export class Judge {
  readonly #mirror: ChaosMirror
  readonly #machine: MachineWatch
  readonly #archives: ArchiveJudge
  readonly #metadata: DocumentJudge
  readonly #failures: FailureJudge

  constructor({ world, cacheModel, mirror }: { world: World; cacheModel: Knowledge; mirror: ChaosMirror }) {
    const reasons = new Reasons(world, cacheModel)
    const contents = new ContentJudge(cacheModel)
    this.#mirror = mirror
    this.#machine = world.machine
    this.#failures = new FailureJudge(reasons, cacheModel)
    this.#archives = new ArchiveJudge(contents, cacheModel)
    this.#metadata = new DocumentJudge({ reasons, cacheModel, contents, failures: this.#failures })
  }

  /**
   * Checks a response, and updates the cache model from it.
   * @throws Violation
   */
  check(request: Question, response: Answer, head = false): void {
    const { route } = request
    const { status, span } = response
    const conditions = this.#mirror.getConditions(span)
    if (response.left) {
      if (route === 'archive') this.#archives.checkAborted(request, response)
      return
    }
    if (response.trouble !== undefined) {
      assertMayBreak(request, response, conditions)
      return
    }
    if (route !== 'archive') this.#assertInTime(span)
    if (status === 304 || status === 416) this.#archives.checkWithoutBody(request, response, head)
    else if (status !== 200 && status !== 206) this.#failures.check(request, response, { ...conditions, head })
    else if (route === 'index') this.#metadata.checkIndex(request, response, conditions)
    else if (route === 'document') this.#metadata.checkVersion(request, response, conditions)
    else if (head) this.#archives.checkHead(request, response)
    else this.#archives.checkComplete(request, response, conditions.life)
  }

  #assertInTime(span: Span): void {
    const tookMs = span.to - span.from
    if (tookMs > MAX_METADATA_MS + this.#machine.busyMs(span)) throw new Violation(`it took ${Math.round(tookMs)} ms`)
  }
}

/** @throws Violation if nothing explains why a connection broke */
function assertMayBreak({ route }: Question, { trouble }: Answer, conditions: Circumstances): void {
  if (conditions.disturbed || (route === 'archive' && conditions.unreadable)) return
  throw new Violation(`the connection broke: ${trouble}`)
}
