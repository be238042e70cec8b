import { once } from 'node:events'
import { mkdir, writeFile } from 'node:fs/promises'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { dirname, join } from 'node:path'
import { parse } from 'yaml'
import type { CiSystem } from '../../../src/terraform/protocol/ci-system.ts'
import { CLIENT_UNDER_TEST, type TerraformWorkspaceOptions } from '../../fixtures/terraform-cli.ts'

/** What a CI system has for its jobs. */
export interface FakeCiRunnerParts {
  readonly directory: string
  /** The stored token, if there is one. */
  readonly secret?: string
  readonly issueJwt: (audience: string) => string
}

type Variables = Record<string, string>
type Process = { readonly runner: string[]; readonly env: Variables }
type PodVariable = { name: string; value?: string; valueFrom?: { secretKeyRef: { name: string; key: string } } }

/** Stands in for GitHub Actions, GitLab CI and the kubelet: a job gets only the credentials that its YAML asks for. */
export class FakeCiRunner implements AsyncDisposable {
  readonly #parts: FakeCiRunnerParts
  /** GitHub's token endpoint. */
  readonly #server = createServer(({ url = '', headers }, response) => {
    const audience = new URL(url, this.#url).searchParams.get('audience') ?? 'https://github.com/acme'
    if (headers.authorization !== 'Bearer of-the-runner') response.writeHead(401).end()
    else response.end(JSON.stringify({ value: this.#parts.issueJwt(audience) }))
  })

  private constructor(parts: FakeCiRunnerParts) {
    this.#parts = parts
  }

  static async start(parts: FakeCiRunnerParts): Promise<FakeCiRunner> {
    const runner = new FakeCiRunner(parts)
    await once(runner.#server.listen(0, '127.0.0.1'), 'listening')
    return runner
  }

  /** Finds the client under test, and reaches only this machine: our server refuses to be a proxy. */
  get env(): Variables {
    const PATH = `${dirname(CLIENT_UNDER_TEST?.program ?? '')}:${process.env.PATH}`
    return { PATH, HTTPS_PROXY: this.#url, NO_PROXY: 'localhost', GIT_CONFIG_NOSYSTEM: '1', GIT_TERMINAL_PROMPT: '0' }
  }

  /** Options for a workspace whose `run` runs the job. */
  async prepare(system: CiSystem, yaml: string): Promise<Omit<TerraformWorkspaceOptions, 'providers'>> {
    const systems: Record<CiSystem, (yaml: string) => Process | Promise<Process>> = {
      github: this.#github,
      gitlab: this.#gitlab,
      pod: this.#pod,
    }
    const { runner, env } = await systems[system].call(this, yaml)
    return { cliConfig: '', runner: ['env', '-u', 'TF_CLI_CONFIG_FILE', ...runner], env: { ...this.env, ...env } }
  }

  /** The environment that a system makes of `env` or `variables`. */
  expand(system: CiSystem, declared: Variables | PodVariable[] = {}): Variables {
    const { secret = '' } = this.#parts
    const env: Variables = {}
    if (!Array.isArray(declared)) {
      const reference = system === 'github' ? /\$\{\{ secrets\.TERRAMIRROR_TOKEN \}\}/ : /\$TERRAMIRROR_TOKEN/
      for (const [name, value] of Object.entries(declared)) env[name] = value.replace(reference, secret)
      return env
    }
    for (const { name, value = '', valueFrom } of declared) {
      const isSecret = valueFrom?.secretKeyRef.name === 'terramirror-client' && valueFrom.secretKeyRef.key === 'token'
      env[name] = isSecret ? secret : value.replaceAll(/\$\((\w+)\)/g, (all, earlier) => env[earlier] ?? all)
    }
    return env
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#server[Symbol.asyncDispose]()
  }

  get #url(): string {
    return `http://127.0.0.1:${(this.#server.address() as AddressInfo).port}`
  }

  #github(yaml: string): Process {
    const { permissions, steps } = parse(yaml).jobs.init
    const { shell, run, env } = steps.at(-1)
    const endpoint = permissions?.['id-token'] === 'write' && {
      ACTIONS_ID_TOKEN_REQUEST_URL: `${this.#url}/token?api-version=2.0`,
      ACTIONS_ID_TOKEN_REQUEST_TOKEN: 'of-the-runner',
    }
    return {
      runner: [shell, '-eo', 'pipefail', '-c', run],
      env: { RUNNER_TEMP: this.#parts.directory, ...endpoint, ...this.expand('github', env) },
    }
  }

  #gitlab(yaml: string): Process {
    const { secret, issueJwt } = this.#parts
    const { id_tokens: wanted = {}, script } = parse(yaml).init
    const env: Variables = secret === undefined ? {} : { TERRAMIRROR_TOKEN: secret }
    for (const [name, { aud }] of Object.entries<{ aud: string }>(wanted)) env[name] = issueJwt(aud)
    return { runner: ['sh', '-ec', script.join('\n')], env }
  }

  async #pod(yaml: string): Promise<Process> {
    const { directory, issueJwt } = this.#parts
    const { containers, volumes } = parse(yaml.replaceAll('/var/run/', `${directory}/`))
    const [{ command, args, env, volumeMounts = [] }] = containers
    for (const { name, mountPath } of volumeMounts) {
      const { projected } = volumes.find((volume: { name: string }) => volume.name === name)
      const { path, audience } = projected.sources[0].serviceAccountToken
      await mkdir(mountPath, { recursive: true })
      await writeFile(join(mountPath, path), issueJwt(audience))
    }
    return { runner: [...command, ...args], env: this.expand('pod', env) }
  }
}
