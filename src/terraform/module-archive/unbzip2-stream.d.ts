/* The decoder in unbzip2-stream, without its stream. */

declare module '@openpgp/unbzip2-stream/lib/bit_iterator.js' {
  /** Reads the given number of bits. Null skips to the next byte. */
  interface BitReader {
    (count: number | null): number
    readonly bytesRead: number
  }
  export default function readBits(nextBytes: () => Uint8Array): BitReader
}

declare module '@openpgp/unbzip2-stream/lib/bzip2.js' {
  type BitReader = ReturnType<typeof import('@openpgp/unbzip2-stream/lib/bit_iterator.js').default>
  const bzip2: {
    /** Reads the header of a stream. Returns the size of its blocks in units of 100,000 bytes. */
    header(bits: BitReader): number
    /** Unpacks one block. Returns the checksum of the stream so far, or null at its end. */
    decompress(
      bits: BitReader,
      write: (byte: number) => void,
      work: Int32Array,
      blockBytes: number,
      checksum: number,
    ): number | null
  }
  export default bzip2
}
