import { AllowedResponseRules } from './allowed-responses.ts'
import { ArchiveResponseChecker } from './archive-checker.ts'
import type { ExpectedCacheModel } from './cache-model.ts'
import type { ChaosMirrorProcess } from './chaos-mirror.ts'
import type { ChaosResponse } from './client.ts'
import type { CpuContentionMonitor } from './cpu-contention-monitor.ts'
import { ServedDigestChecker } from './digest-checker.ts'
import { ErrorResponseChecker } from './error-checker.ts'
import { MetadataResponseChecker } from './metadata-checker.ts'
import type { MirrorFaultConditions } from './mirror-history.ts'
import type { ChaosRequest } from './request.ts'
import { Violation } from './response-format.ts'
import type { TimeSpan } from './timeline.ts'
import type { ChaosOriginModel } from './world.ts'

/** The mirror must send metadata within 8 s. The rest is for the round trip. */
const MAX_METADATA_MS = 10_000

/**
 * Checks responses against the documented statuses and the published bytes. It treats the mirror as a black box, and
 * knows only the origin's history and earlier responses. If design or timing permits several responses, it accepts
 * exactly those.
 */
export class ChaosResponseChecker {
  readonly #mirror: ChaosMirrorProcess
  readonly #machine: CpuContentionMonitor
  readonly #archives: ArchiveResponseChecker
  readonly #metadata: MetadataResponseChecker
  readonly #failures: ErrorResponseChecker

  constructor({
    world,
    cacheModel,
    mirror,
  }: { world: ChaosOriginModel; cacheModel: ExpectedCacheModel; mirror: ChaosMirrorProcess }) {
    const reasons = new AllowedResponseRules(world, cacheModel)
    const contents = new ServedDigestChecker(cacheModel)
    this.#mirror = mirror
    this.#machine = world.machine
    this.#failures = new ErrorResponseChecker(reasons, cacheModel)
    this.#archives = new ArchiveResponseChecker(contents, cacheModel)
    this.#metadata = new MetadataResponseChecker({ reasons, cacheModel, contents, failures: this.#failures })
  }

  /**
   * Checks a response, and updates the cache model from it.
   * @throws Violation
   */
  check(request: ChaosRequest, response: ChaosResponse, head = false): void {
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

  #assertInTime(span: TimeSpan): void {
    const tookMs = span.to - span.from
    if (tookMs > MAX_METADATA_MS + this.#machine.busyMs(span)) throw new Violation(`it took ${Math.round(tookMs)} ms`)
  }
}

/** @throws Violation if nothing explains why a connection broke */
function assertMayBreak({ route }: ChaosRequest, { trouble }: ChaosResponse, conditions: MirrorFaultConditions): void {
  if (conditions.disturbed || (route === 'archive' && conditions.unreadable)) return
  throw new Violation(`the connection broke: ${trouble}`)
}
