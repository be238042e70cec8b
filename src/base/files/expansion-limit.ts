/** Files of real modules compress up to 30 times; archive bombs a thousand times and more. */
export const MAX_COMPRESSION_RATIO = 200
/** The ratio is checked only above this size. */
const HARMLESS_BYTES = 50_000_000

export function isDecompressionBomb(unpackedBytes: number, packedBytes: number): boolean {
  return unpackedBytes > HARMLESS_BYTES && unpackedBytes > MAX_COMPRESSION_RATIO * packedBytes
}
