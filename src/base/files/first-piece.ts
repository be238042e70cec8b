/** The beginning of a stream, which is then closed. Empty if the stream is. */
export async function firstPiece(stream: AsyncIterable<Uint8Array>): Promise<Buffer> {
  for await (const piece of stream) return Buffer.from(piece)
  return Buffer.alloc(0)
}
