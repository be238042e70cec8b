/** Files of real modules compress up to 30 times; archive bombs a thousand times and more. */
export const MAX_RATIO = 200
/** The ratio is checked only above this size. */
const HARMLESS_BYTES = 50_000_000

export function expandsTooMuch(unpackedBytes: number, packedBytes: number): boolean {
  return unpackedBytes > HARMLESS_BYTES && unpackedBytes > MAX_RATIO * packedBytes
}
