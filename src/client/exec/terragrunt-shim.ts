import { mkdir, writeFile } from 'node:fs/promises'
import { basename, join } from 'node:path'
import { findOnPath } from './child-process.ts'
import type { Session } from './session.ts'
import { NODE_OPTIONS_VARIABLE, RUN_UNCHANGED } from './shims.ts'

export function isTerragrunt(program: string): boolean {
  return basename(program, '.exe') === 'terragrunt'
}

/**
 * Writes a `terragrunt` that becomes `exec-client`, whatever its arguments: almost any command may download a source.
 * @returns the directories to put on the PATH; none if Terragrunt is not installed
 * @throws plain system errors
 */
export async function writeTerragruntShim({ directory, terragruntShim }: Session): Promise<string[]> {
  const real = findOnPath('terragrunt')
  if (real === undefined) return []
  const file = join(terragruntShim, 'terragrunt')
  const [, program = ''] = process.argv
  // `env` would take a path with "=" for a variable.
  const node = process.execPath.includes('=') ? ['nice', '-n', '0', process.execPath] : [process.execPath]
  const words = [...node, program, 'exec-client', directory].map(quote).join(' ')
  const script = [
    '#!/bin/sh',
    'set +aeu',
    RUN_UNCHANGED,
    // A link to the shim, or a copy of it, would find itself on the PATH.
    `case $0 in ${quote(file)}) set -- terragrunt "$@" ;; *) set -- ${quote(real)} "$@" ;; esac`,
    `terramirror_run \${NODE_OPTIONS:+NODE_OPTIONS= "${NODE_OPTIONS_VARIABLE}=$NODE_OPTIONS"} ${words} "$@"`,
  ]
  await mkdir(terragruntShim)
  await writeFile(file, `${script.join('\n')}\n`, { mode: 0o700 })
  return [terragruntShim]
}

function quote(text: string): string {
  return `'${text.replaceAll("'", "'\\''")}'`
}
