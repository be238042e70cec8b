import type { Log } from '../../base/log.ts'

/** Anyone can cause these lines, so they must not fill the log. */
const INTERVAL_MS = 10_000

const CAUSES: Readonly<Record<string, string>> = {
  ERR_SSL_HTTP_REQUEST: 'sent plain http to the TLS port: its URL must begin with https',
}

/** Logs failed TLS handshakes, at most one in ten seconds. */
export function createTlsHandshakeErrorLogger(log: Log, trusted = "the mirror's CA"): (error: Error) => void {
  let last = Number.NEGATIVE_INFINITY
  return (error) => {
    if (performance.now() - last < INTERVAL_MS) return
    last = performance.now()
    const reason = 'code' in error ? String(error.code) : error.message
    const cause = CAUSES[reason] ?? `aborted the TLS handshake: does it trust ${trusted}?`
    log.info({ reason }, `a client ${cause}`)
  }
}
