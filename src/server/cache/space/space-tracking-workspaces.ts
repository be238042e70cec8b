import { measureDiskUsage } from '../../../base/runtime/disk-usage.ts'
import type { DiskSpaceLedger } from './space-ledger.ts'
import type { DiskSpaceReservation } from './space-reservation.ts'

const MEASURE_EVERY_MS = 500

/** A temporary directory. Disposing deletes it. `run` turns errors of the disk into a `MirrorError`. */
interface Workspace extends AsyncDisposable {
  readonly path: string
  run<T>(work: () => Promise<T>): Promise<T>
}

export interface TempWorkspaceCreator {
  create(): Promise<Workspace>
}

/**
 * Workspaces that count as reserved space. `git` and unpacking threads cannot pause for space, so they wait before they
 * start. Their directory is measured while they run, and eviction makes up for its size. The module limits bound that
 * size.
 */
export class DiskSpaceTrackingTempWorkspaces implements TempWorkspaceCreator {
  readonly #inner: TempWorkspaceCreator
  readonly #ledger: DiskSpaceLedger

  constructor(inner: TempWorkspaceCreator, ledger: DiskSpaceLedger) {
    this.#inner = inner
    this.#ledger = ledger
  }

  /**
   * Waits for space.
   * @throws MirrorError `STORAGE_FULL`, `STORAGE_FAILED`, `SHUTTING_DOWN`
   */
  async create(): Promise<Workspace> {
    using stack = new DisposableStack()
    const reservation = stack.use(await this.#ledger.reserve())
    const workspace = await this.#inner.create()
    stack.move()
    return new SpaceTrackingWorkspace(workspace, reservation)
  }
}

class SpaceTrackingWorkspace implements Workspace {
  readonly #inner: Workspace
  readonly #reservation: DiskSpaceReservation
  readonly #timer: NodeJS.Timeout
  #measuring = false

  constructor(inner: Workspace, reservation: DiskSpaceReservation) {
    this.#inner = inner
    this.#reservation = reservation
    this.#timer = setInterval(() => void this.#measure(), MEASURE_EVERY_MS)
    this.#timer.unref()
  }

  get path(): string {
    return this.#inner.path
  }

  run<T>(work: () => Promise<T>): Promise<T> {
    return this.#inner.run(work)
  }

  async [Symbol.asyncDispose](): Promise<void> {
    using _reservation = this.#reservation
    clearInterval(this.#timer)
    await this.#inner[Symbol.asyncDispose]()
  }

  async #measure(): Promise<void> {
    if (this.#measuring) return
    this.#measuring = true
    this.#reservation.set(await measureDiskUsage(this.path))
    this.#measuring = false
  }
}
