import { chmodSync, mkdirSync, mkdtempSync, realpathSync, rmSync } from 'node:fs'
import { delimiter, join } from 'node:path'
import type { TestProject } from 'vitest/node'
import { usablePath } from './clients.ts'
import { FASTER_CLIENTS } from './programs.ts'
import { temporaryRoot } from './temp-root.ts'

declare module 'vitest' {
  interface ProvidedContext {
    /** The variables that the run was started with. Only for npm, which needs them to reach the user's registry. */
    userEnvironment: NodeJS.ProcessEnv
  }
}

/** The only variables that reach the tests: their own options, Vitest's, and those that only affect speed. */
const INHERITED = [
  /^(CI|HEAVY|SEED|TEST_SEED|BIG_PROVIDER_DIR|TERRAMIRROR_TEST_\w+)$/,
  /^(VITEST\w*|TEST|NODE_ENV)$/,
  /^(NODE_COMPILE_CACHE|MALLOC_\w+_|GLIBC_TUNABLES)$/,
  // Programs do not start without these on some systems.
  /^(LD_LIBRARY_PATH|NIX_LD\w*|SystemRoot|ComSpec|PATHEXT)$/i,
]

/**
 * Gives a run the same variables and umask on every machine, and a home and a temporary directory of its own. This is a
 * global setup, because a worker reads its locale, CAs and proxy when it starts. Returns the teardown.
 */
export default function isolateRun(project: TestProject): (() => void) | undefined {
  const user = { ...process.env }
  project.provide('userEnvironment', user)
  // The release checks download whole systems with the user's settings, and keep them for the next run.
  if (user.PACKAGING !== undefined) return undefined

  process.umask(0o022)
  const directory = createRunDirectory()
  const home = join(directory, 'home')
  mkdirSync(home)
  replaceEnvironment({
    ...Object.fromEntries(Object.entries(user).filter(([name]) => INHERITED.some((names) => names.test(name)))),
    PATH: usablePath().join(delimiter),
    HOME: home,
    TMPDIR: directory,
    LANG: 'C.UTF-8',
    TZ: 'UTC',
    GIT_CONFIG_NOSYSTEM: '1',
    GIT_CEILING_DIRECTORIES: directory,
    ...FASTER_CLIENTS,
  })
  return () => replaceEnvironment(user)
}

function createRunDirectory(): string {
  // The name is short, because the path of a Unix socket is limited to about 100 bytes.
  const directory = realpathSync(mkdtempSync(join(temporaryRoot(), 'tm-')))
  // Root runs some programs as other users.
  if (process.getuid?.() === 0) chmodSync(directory, 0o1777)
  // Unlike the teardown, this also runs after Ctrl-C.
  process.once('exit', () => {
    try {
      rmSync(directory, { recursive: true, force: true, maxRetries: 3 })
    } catch (error) {
      console.warn(`Cannot remove the temporary files in ${directory}: ${error}`)
    }
  })
  return directory
}

function replaceEnvironment(variables: NodeJS.ProcessEnv): void {
  for (const name of Object.keys(process.env)) delete process.env[name]
  Object.assign(process.env, variables)
}
