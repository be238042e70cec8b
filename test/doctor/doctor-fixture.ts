import { mkdir, mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { stringify } from 'yaml'
import { type DiagnosticsOptions, runDiagnostics } from '../../src/doctor/diagnostics.ts'
import type { DoctorFinding } from '../../src/doctor/finding.ts'
import { freePort } from '../fixtures/free-port.ts'
import type { TestOrigin } from '../fixtures/origin/origin.ts'

/** A directory with the configuration of a mirror, which may or may not be running. */
export interface DoctorFixture extends AsyncDisposable {
  readonly directory: string
  /** Writes a file in the directory, and returns its path. */
  write(name: string, text: string, mode?: number): Promise<string>
  runDoctor(options?: Partial<DiagnosticsOptions>): Promise<DoctorReport>
}

/** Findings as lines: `problem data folder: TEXT REMEDY`. */
export class DoctorReport {
  readonly all: readonly DoctorFinding[]

  constructor(all: readonly DoctorFinding[]) {
    this.all = all
  }

  /** The matching lines, joined with line feeds. */
  linesStartingWith(start: string): string {
    return this.lines.filter((line) => line.startsWith(start)).join('\n')
  }

  get lines(): string[] {
    return this.all.map(({ check, verdict, text, remedy }) => `${verdict} ${check}: ${text} ${remedy ?? ''}`.trim())
  }

  get warningsAndProblems(): string[] {
    return this.lines.filter((line) => /^(problem|warning)/.test(line))
  }
}

export type DoctorConfigOverrides = Record<string, unknown> & { origins?: Record<string, unknown> }

/** Creates a directory with a valid configuration, plus `overrides`. The origin is reached without DNS. */
export async function createDoctorFixture(
  origin: TestOrigin,
  overrides: DoctorConfigOverrides = {},
): Promise<DoctorFixture> {
  const directory = await mkdtemp(join(tmpdir(), 'test-doctor-'))
  const write = async (name: string, text: string, mode = 0o600) => {
    const path = join(directory, name)
    await mkdir(join(path, '..'), { recursive: true })
    await writeFile(path, text, { mode })
    return path
  }
  await write('origin-ca.pem', origin.caPem)
  const [host = ''] = origin.hosts
  const base = {
    listen: { port: await freePort() },
    admin: 'off',
    // Otherwise the result would depend on how full the machine's disk is.
    archives: { maxSize: '100MB' },
    defaultOrigin: host,
    origins: { [host]: { address: origin.address, caFile: './origin-ca.pem' } },
  }
  await write('config.yaml', stringify({ ...base, auth: 'off', ...overrides }))
  return {
    directory,
    write,
    async runDoctor(options) {
      const usual = { file: join(directory, 'config.yaml'), set: [], cwd: directory, env: {}, isOffline: false }
      return new DoctorReport(await runDiagnostics({ ...usual, providers: [`${host}/acme/widget`], ...options }))
    },
    [Symbol.asyncDispose]: () => rm(directory, { recursive: true, force: true }),
  }
}
