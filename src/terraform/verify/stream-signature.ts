import type { KeyID, PrivateKey, Signature } from 'openpgp'
import { loadOpenPgp } from './openpgp-config.ts'
import { type SignerCandidate, startSignatureVerification } from './signature.ts'

/*
 * Detached signatures over data that does not fit in memory. The library hashes a stream as a side effect of someone
 * reading its copy of that stream. Data is pushed into it, so that an error of the source never reaches its many
 * promises.
 */

/** Signs data chunk by chunk. An unfinished signer needs no cleanup. */
export interface OpenPgpStreamSigner {
  update(chunk: Uint8Array): Promise<void>
  /** The armored signature. */
  finish(): Promise<string>
}

/**
 * `keyId` names the primary key or a subkey, which must be decrypted.
 * @throws Error if it cannot sign
 */
export async function createOpenPgpStreamSigner(key: PrivateKey, keyId: KeyID): Promise<OpenPgpStreamSigner> {
  const { openpgp } = await loadOpenPgp()
  const { readable, writable } = new TransformStream<Uint8Array, Uint8Array>()
  const message = await openpgp.createMessage({ binary: readable })
  // With any other format, the library collects the whole message in memory.
  const options = { message, signingKeys: key, signingKeyIDs: keyId, detached: true, format: 'object' } as const
  const signature = (await openpgp.sign(options)) as unknown as Signature
  discard(message.getLiteralData())
  const writer = writable.getWriter()
  return {
    update: (chunk) => writer.write(chunk),
    async finish() {
      await writer.close()
      // For a streamed message, this is a stream too.
      return (await Array.fromAsync(signature.armor() as unknown as ReadableStream<string>)).join('')
    },
  }
}

/**
 * Returns undefined if the candidate's key made its signature over `data`, and otherwise the reason.
 * @throws any error from reading `data`
 */
export async function findStreamSignatureError(
  data: AsyncIterable<Uint8Array>,
  { packet, key }: SignerCandidate,
): Promise<unknown> {
  const { readable, writable } = new TransformStream<Uint8Array, Uint8Array>()
  const verifying = await startSignatureVerification(readable, packet, key)
  let hasFailed = false
  const result = verifying.verified.then(
    () => undefined,
    (error: unknown) => {
      hasFailed = true
      return error ?? 'the signature is invalid'
    },
  )
  discard(verifying.data)
  const writer = writable.getWriter()
  for await (const chunk of data) {
    // Once the library has stopped hashing, it would queue every further chunk.
    if (hasFailed) break
    await writer.write(chunk)
  }
  await writer.close()
  return await result
}

function discard(stream: unknown): void {
  // The writer gets the same error.
  ;(stream as ReadableStream).pipeTo(new WritableStream()).catch(() => undefined)
}
