import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { readFileSync } from 'node:fs'
import { mkdir, writeFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { text } from 'node:stream/consumers'
import { expect } from 'vitest'
import { MIRROR_PROCESS_ENV } from '../fixtures/mirror-fixture.ts'
import { CLIENT_UNDER_TEST } from '../fixtures/terraform-cli.ts'
import { PROGRAM } from '../programs.ts'

type Variables = Readonly<Record<string, string>>

/** The code blocks in one language of a page in `docs`, or of the section whose heading begins with `heading`. */
export function readDocsCodeBlocks(page: string, language: string, heading = ''): string[] {
  const sections = readFileSync(new URL(`../../docs/${page}`, import.meta.url), 'utf8').split(/^## /m)
  const markdown = sections.filter((section) => section.startsWith(heading)).join('')
  return Array.from(
    markdown.matchAll(new RegExp(`^\`\`\`${language}\n(.*?)^\`\`\`$`, 'gms')),
    ([, block = '']) => block,
  )
}

/** A reader's machine: a home directory in which scripts run, with `terramirror` and the client on the PATH. */
export class SimulatedUserMachine {
  readonly home: string
  readonly #env: Variables

  private constructor(home: string, env: Variables) {
    this.home = home
    this.#env = env
  }

  static async create(home: string, env: Variables = {}, program = PROGRAM): Promise<SimulatedUserMachine> {
    const bin = join(home, 'bin')
    await mkdir(bin, { recursive: true })
    const programs = { terramirror: program, terraform: [CLIENT_UNDER_TEST?.program] }
    for (const [name, words] of Object.entries(programs)) {
      await writeFile(join(bin, name), `#!/bin/sh\nexec '${words.join("' '")}' "$@"\n`, { mode: 0o755 })
    }
    return new SimulatedUserMachine(home, env)
  }

  async write(name: string, content: string): Promise<void> {
    await mkdir(dirname(join(this.home, name)), { recursive: true })
    await writeFile(join(this.home, name), content)
  }

  /** Returns the script's output. The test fails if one of its commands does. */
  async run(script: string, env: Variables = {}): Promise<string> {
    const child = this.#start(script, env)
    const [stdout, stderr, [code]] = await Promise.all([text(child.stdout), text(child.stderr), once(child, 'close')])
    expect(code, `${script}\n${stdout}${stderr}`).toBe(0)
    return stdout + stderr
  }

  /** Runs a script that ends with `terramirror serve`, until the mirror is up. Disposing stops the mirror. */
  async serve(script: string, env: Variables = {}): Promise<AsyncDisposable & { readonly output: string }> {
    const child = this.#start(script.replace('terramirror serve', 'exec terramirror serve'), env)
    const ended = once(child, 'exit')
    let output = ''
    await new Promise<void>((resolve, reject) => {
      const read = (chunk: Buffer) => {
        output += chunk
        if (/^at https:.*\/providers\/$/m.test(output)) resolve()
      }
      child.stdout.on('data', read)
      child.stderr.on('data', read)
      void ended.then(() => reject(new Error(`the mirror did not start: ${output}`)))
    })
    return {
      output,
      async [Symbol.asyncDispose]() {
        child.kill()
        await ended
      },
    }
  }

  #start(script: string, env: Variables) {
    const PATH = `${join(this.home, 'bin')}:${process.env.PATH}`
    return spawn('bash', ['-ec', script], {
      cwd: this.home,
      env: { ...MIRROR_PROCESS_ENV, CHECKPOINT_DISABLE: '1', ...this.#env, ...env, HOME: this.home, PATH },
      stdio: ['ignore', 'pipe', 'pipe'],
    })
  }
}
