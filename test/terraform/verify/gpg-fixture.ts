import { execFileSync } from 'node:child_process'
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { hasPrograms } from '../../prerequisites.ts'

/** True if GnuPG is installed. */
export const hasGpg = hasPrograms('gpg')

/** Disposing deletes the key ring. */
export interface TempGpgKeyring extends AsyncDisposable {
  /** The key ring, for `GNUPGHOME`. */
  readonly home: string
  /**
   * Runs gpg on a day such as `20240101`, and returns its standard output.
   * @throws unless it exits with 0
   */
  run(day: string, args: readonly string[], input?: Buffer): Buffer
  /** Makes a signing key on 2024-01-01 and returns its user id. `expires` as gpg takes it: `never`, `1y`. */
  makeKey(algorithm: string, expires?: string): string
  /** The armored public key. */
  exportKey(user: string): string
  /** `gpg --detach-sign` on 2024-06-01, with these further arguments, by these users. */
  sign(data: Buffer, users: readonly string[], args?: readonly string[]): Buffer
}

/** Opens an empty key ring. Every command runs at a made-up time, so that keys can be old. */
export async function createTempGpgKeyring(): Promise<TempGpgKeyring> {
  const home = await mkdtemp(join(tmpdir(), 'terramirror-gpg-'))
  const run = (day: string, args: readonly string[], input: Buffer = Buffer.alloc(0)): Buffer => {
    const common = ['--homedir', home, '--batch', '--quiet', '--yes', '--pinentry-mode', 'loopback', '--passphrase', '']
    const time = ['--faked-system-time', `${day}T120000`]
    return execFileSync('gpg', [...common, ...time, ...args], { input, stdio: ['pipe', 'pipe', 'ignore'] })
  }
  return {
    home,
    run,
    makeKey(algorithm, expires = 'never') {
      const user = `${algorithm}-${expires}@acme.example`
      run('20240101', ['--quick-generate-key', user, algorithm, 'sign', expires])
      return user
    },
    exportKey: (user) => run('20240101', ['--armor', '--export', user]).toString(),
    sign(data, users, args = []) {
      const signers = users.flatMap((user) => ['--local-user', user])
      // The exclamation mark stops the clock, so that the signature's time does not depend on how fast gpg runs.
      const frozen = ['--faked-system-time', '20240601T120000!']
      return run('20240601', [...frozen, ...args, '--detach-sign', ...signers], data)
    },
    async [Symbol.asyncDispose]() {
      execFileSync('gpgconf', ['--homedir', home, '--kill', 'all'], { stdio: 'ignore' })
      await rm(home, { recursive: true, force: true })
    },
  }
}
