/** The first step. Each further step doubles the reservation, and adds `MAX_STEP_BYTES` at most. */
const FIRST_STEP_BYTES = 256 * 1024
const MAX_STEP_BYTES = 8 * 1024 * 1024
/** Files take whole blocks of the disk. */
const BLOCK_BYTES = 4096

/** How many more bytes a reservation needs now, and how many it should get, so that it requests space less often. */
export interface DiskReservationIncrement {
  readonly least: number
  readonly wanted: number
}

/** The part of `DiskSpaceLedger` that a reservation uses. All numbers are bytes. */
export interface DiskReservationLedger {
  /**
   * Waits until there is space for `step`, and adds it to the reservation.
   * @throws MirrorError `STORAGE_FULL`; the reason of the signal
   */
  grow(reservation: DiskSpaceReservation, step: DiskReservationIncrement, signal?: AbortSignal): Promise<void>
  /** Reports changes of the reserved bytes, and of those that are not written yet. */
  change(reserved: number, unwritten: number): void
  /** @throws MirrorError `STORAGE_FULL` if that many bytes can never be reserved */
  assertPossible(bytes: number): Promise<void>
  close(reservation: DiskSpaceReservation): void
}

/** Space for one download. The caller disposes of it once the bytes are stored, or deleted. */
export class DiskSpaceReservation implements Disposable {
  /** Older reservations have smaller numbers. */
  readonly sequence: number
  readonly #ledger: DiskReservationLedger
  #bytes = 0
  #written = 0
  #expected = Number.POSITIVE_INFINITY
  #isMeasured = false
  #closed = false

  /** Only for `DiskSpaceLedger`. */
  constructor(ledger: DiskReservationLedger, sequence: number) {
    this.#ledger = ledger
    this.sequence = sequence
  }

  get bytes(): number {
    return this.#bytes
  }

  /** The bytes that are on the disk already. */
  get written(): number {
    return this.#written
  }

  /** True after `set`. Such a reservation follows the disk, and requests no more space. */
  get isMeasured(): boolean {
    return this.#isMeasured
  }

  /**
   * Waits for the first step.
   * @throws MirrorError `STORAGE_FULL`; the reason of the signal
   */
  async begin(signal?: AbortSignal): Promise<void> {
    await this.#ledger.grow(this, { least: BLOCK_BYTES, wanted: FIRST_STEP_BYTES }, signal)
  }

  /**
   * Sets the expected total.
   * @throws MirrorError `STORAGE_FULL` if it cannot fit, even if everything else is evicted
   */
  async expect(bytes: number): Promise<void> {
    this.#expected = roundUpToDiskBlocks(bytes)
    await this.#ledger.assertPossible(this.#expected)
  }

  /**
   * Waits until `bytes` in total are reserved.
   * @throws MirrorError `STORAGE_FULL`; the reason of the signal
   */
  async growTo(bytes: number, signal?: AbortSignal): Promise<void> {
    const least = roundUpToDiskBlocks(bytes) - this.#bytes
    if (least <= 0) return
    const wanted = Math.min(MAX_STEP_BYTES, this.#bytes, this.#expected - this.#bytes)
    await this.#ledger.grow(this, { least, wanted: Math.max(least, wanted) }, signal)
  }

  /** Sets how many bytes are on the disk. */
  wrote(bytes: number): void {
    const written = Math.min(bytes, this.#bytes)
    this.#ledger.change(0, this.#written - written)
    this.#written = written
  }

  /** Sets the reservation to the bytes that are on the disk, without waiting for space. */
  set(bytes: number): void {
    if (this.#closed) return
    this.#ledger.change(bytes - this.#bytes, this.#written - this.#bytes)
    this.#bytes = bytes
    this.#written = bytes
    this.#isMeasured = true
  }

  /** Only for `DiskSpaceLedger`: adds granted bytes. */
  add(bytes: number): void {
    if (this.#closed) return
    this.#bytes += bytes
    this.#ledger.change(bytes, bytes)
  }

  [Symbol.dispose](): void {
    if (this.#closed) return
    this.set(0)
    this.#closed = true
    this.#ledger.close(this)
  }
}

export function roundUpToDiskBlocks(bytes: number): number {
  return Math.ceil(bytes / BLOCK_BYTES) * BLOCK_BYTES
}
