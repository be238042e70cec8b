import type { Dispatcher } from 'undici'
import { Budget } from '../../base/concurrency/budget.ts'
import type { BasicLogin } from '../../base/net/basic-login.ts'
import { findContentLength, findHeader, mediaTypeOf, type OriginAnswer } from './answer.ts'
import { contentEncodings, readBody } from './body.ts'
import { failureOf, tooLarge } from './failure.ts'
import { hedge } from './hedge.ts'
import type { DocumentAnswer } from './http-client.ts'
import { JsonOutline } from './json-outline.ts'
import { type OriginRules, openAnswer } from './redirects.ts'
import { Retries, type RetryOptions } from './retry.ts'
import { assertNoOutage, type StatusOptions } from './status.ts'

export interface DocumentJob {
  readonly url: URL
  readonly dispatcher: Dispatcher
  readonly headers: Readonly<Record<string, string>>
  readonly trusted: boolean
  readonly login: BasicLogin | undefined
  readonly maxRedirects: number
  readonly maxBytes: number
  readonly outlineDepth: number | undefined
  readonly memory: DisposableStack | undefined
  /** How long the upstream may take until its headers. */
  readonly headersTimeoutMs: number
  readonly body: StatusOptions
  readonly retry: Omit<RetryOptions, 'url' | 'patienceMs'>
}

// Clients wait 8 s for a document. After a longer pause they would be gone.
const patienceMs = 7_000
const maxErrorBytes = 65_536
// By then, a client has given up. An origin that is only slow is not queried twice before that.
const hedgeAfterMs = 9_000
/** Of one document in memory. Only an outline can come from a larger one. */
const maxKeptBytes = 8_000_000
/** Smaller documents never wait for memory: the connections to their origin bound them. */
const smallBytes = 256_000

// Both totals are for all origins of the process.
const receiving = new Budget({
  name: 'large responses from origins (32 MB together)',
  total: 32_000_000,
  maxWaitMs: 30_000,
})
/** Parsing and storing a list takes about ten times its size. */
const parsing = new Budget({ name: 'version lists being parsed (6 MB together)', total: 6_000_000, maxWaitMs: 30_000 })

/** Fetches a document as `OriginClient.fetchDocument` promises. */
export async function fetchDocument(rules: OriginRules, job: DocumentJob): Promise<DocumentAnswer> {
  const retries = new Retries({ ...job.retry, url: job.url, patienceMs })
  const attempt = (signal: AbortSignal) => fetchOnce(rules, { ...job, body: { ...job.body, signal } })
  return await retries.run(() => hedge(attempt, { afterMs: hedgeAfterMs, signal: job.body.signal }))
}

async function fetchOnce(rules: OriginRules, job: DocumentJob): Promise<DocumentAnswer> {
  const answer = await openAnswer(rules, {
    ...job,
    headers: { ...job.headers, 'accept-encoding': 'gzip' },
    signal: job.body.signal,
  })
  await assertNoOutage(answer, job.body)
  const body = answer.status < 300 ? await readWhole(answer, job) : await readCut(answer, job)
  return {
    url: answer.url,
    status: answer.status,
    mediaType: mediaTypeOf(answer),
    terraformGet: findHeader(answer, 'x-terraform-get'),
    body,
  }
}

async function readWhole(answer: OriginAnswer, { maxBytes, outlineDepth, memory, body }: DocumentJob): Promise<Buffer> {
  const { url } = answer
  const declaredBytes = contentEncodings(answer).length === 0 ? findContentLength(answer) : undefined
  if (declaredBytes !== undefined && declaredBytes > maxBytes) {
    answer.body.destroy()
    throw tooLarge(url, maxBytes)
  }
  const outline = outlineDepth === undefined ? undefined : new JsonOutline(outlineDepth)
  const chunks: Buffer[] = []
  let [read, kept] = [0, 0]
  const reserve = (budget: Budget, bytes: number): Promise<Disposable> =>
    budget.acquire(bytes, body.signal).catch((error: unknown) => {
      throw failureOf(error, { url, signal: body.signal })
    })
  using shares = new DisposableStack()
  for await (const whole of readBody(answer, body)) {
    const chunk = outline?.filter(whole) ?? whole
    const becomesLarge = kept <= smallBytes && kept + chunk.length > smallBytes
    read += whole.length
    kept += chunk.length
    if (read > maxBytes) throw tooLarge(url, maxBytes)
    if (kept > maxKeptBytes) throw tooLarge(url, maxKeptBytes)
    if (becomesLarge) shares.use(await reserve(receiving, Math.min(declaredBytes ?? maxBytes, maxKeptBytes)))
    if (chunk.length > 0) chunks.push(chunk)
  }
  if (memory !== undefined) {
    const share = await reserve(parsing, kept)
    // The caller may be done by now, if this is the slower of two attempts.
    const owner = memory.disposed ? shares : memory
    owner.use(share)
  }
  return Buffer.concat(chunks)
}

async function readCut(answer: OriginAnswer, { maxBytes, body }: DocumentJob): Promise<Buffer> {
  const limit = Math.min(maxBytes, maxErrorBytes)
  const chunks: Buffer[] = []
  let length = 0
  for await (const chunk of readBody(answer, body)) {
    chunks.push(chunk)
    length += chunk.length
    if (length >= limit) break
  }
  return body.credentials.redact(Buffer.concat(chunks).subarray(0, limit))
}
