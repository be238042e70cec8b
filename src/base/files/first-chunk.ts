/** Closes the stream afterward. Returns an empty buffer for an empty stream. */
export async function readFirstChunk(stream: AsyncIterable<Uint8Array>): Promise<Buffer> {
  for await (const chunk of stream) return Buffer.from(chunk)
  return Buffer.alloc(0)
}
