import { readFile, realpath } from 'node:fs/promises'

export interface MountPoint {
  readonly path: string
  readonly isReadOnly: boolean
}

/**
 * The mounts that this process sees, in the order in which they were mounted.
 * @throws plain system errors, also on systems other than Linux
 */
export async function listMountPoints(): Promise<MountPoint[]> {
  const lines = (await readFile('/proc/self/mountinfo', 'utf8')).trimEnd().split('\n')
  return lines.map((line) => {
    const [path = '', options = ''] = line.split(' ').slice(4)
    return { path: decodeOctalEscapes(path), isReadOnly: options.split(',').includes('ro') }
  })
}

/**
 * Unlike an attempt to write, this also works for a file that the user has no permission to write.
 * @throws the errors of `listMountPoints`
 */
export async function isOnReadOnlyMount(file: string): Promise<boolean> {
  const target = `${await realpath(file)}/`
  const above = (await listMountPoints()).filter(({ path }) => path === '/' || target.startsWith(`${path}/`))
  const innermost = above.sort((a, b) => a.path.length - b.path.length).at(-1)
  return innermost?.isReadOnly ?? false
}

function decodeOctalEscapes(text: string): string {
  return text.replace(/\\([0-7]{3})/g, (_, digits: string) => String.fromCharCode(Number.parseInt(digits, 8)))
}
