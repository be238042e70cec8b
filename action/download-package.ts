import { hash } from 'node:crypto'
import { setTimeout as sleep } from 'node:timers/promises'
import { isMirrorError } from '../src/base/errors.ts'
import { parseJsonObject } from '../src/base/json.ts'
import { isLoopbackUrl } from '../src/base/net/loopback.ts'
import { fetchBufferedForCli } from '../src/client/http-request.ts'

const DOWNLOAD_TIMEOUT_MS = 120_000
/** During an upgrade, a replica may be stopping, or may run a different release than the pinned one. */
const RETRY_DELAYS_MS = [500, 1_000, 2_000]

interface DownloadOptions {
  /** Default: the public roots. */
  readonly ca: string[] | undefined
  /** The SHA-256 that the package must have. */
  readonly pin: string | undefined
}

/**
 * Downloads the npm package of the `terramirror` command from the mirror.
 * @throws Error with a remedy
 */
export async function downloadCommandPackage(mirror: URL, options: DownloadOptions): ReturnType<typeof downloadOnce> {
  if (mirror.protocol === 'http:' && !isLoopbackUrl(mirror) && options.pin === undefined) {
    throw new Error('anyone on the network could replace the command; use an https URL, or set sha256')
  }
  const url = new URL('install/terramirror.tgz', mirror)
  for (let attempt = 0; ; attempt++) {
    try {
      return await downloadOnce(url, options)
    } catch (error) {
      if (isMirrorError(error) && error.is('UPSTREAM_TLS')) {
        const remedy = options.ca
          ? "Only the given CA is trusted. Check that it is the mirror's current one; behind a proxy that inspects TLS, give the proxy's CA"
          : 'If it has a private CA, set ca-file or ca-fingerprint'
        throw new Error(`${error.message}. ${remedy}`)
      }
      if (attempt === RETRY_DELAYS_MS.length) throw error
      await sleep(RETRY_DELAYS_MS[attempt])
    }
  }
}

async function downloadOnce(url: URL, { ca, pin }: DownloadOptions): Promise<{ archive: Buffer; sha256: string }> {
  const { status, body } = await fetchBufferedForCli(url, { signal: AbortSignal.timeout(DOWNLOAD_TIMEOUT_MS) }, ca)
  if (status !== 200) {
    const reason = status === 401 ? undefined : parseJsonObject(body)?.error
    throw new Error(`${url} responded with HTTP ${status}: ${reason ?? 'check the URL, or upgrade the mirror'}`)
  }
  const sha256 = hash('sha256', body)
  if (pin === undefined || sha256 === pin) return { archive: body, sha256 }
  throw new Error(`${url} has the checksum ${sha256}, not ${pin}. If the mirror was upgraded, update the input sha256`)
}
