import { ChildProcess, type IOType } from 'node:child_process'
import { fstatSync, lstatSync, readdirSync, readFileSync, readlinkSync } from 'node:fs'

/**
 * Passes on to child processes what Node.js would not: inherited file descriptors above 2, and environment variables
 * that are not valid UTF-8.
 */

let inherited: readonly number[] | undefined

/**
 * The file descriptors above 2 that this process started with. The result is cached, and the first call must come
 * before the program opens anything.
 */
export function listInheritedDescriptors(): readonly number[] {
  inherited ??= (process.platform === 'linux' ? listOnLinux() : listElsewhere()).filter(
    (fd) => fd > 2 && fd !== (process.channel as { fd?: number } | undefined)?.fd,
  )
  return inherited
}

/** Node.js has event queues and pipes of its own. It holds both ends of those pipes, and its parent has neither. */
function listOnLinux(): number[] {
  const own = readDescriptors('self')
  const callerDescriptors = [...readDescriptors(process.ppid), ...own.filter(({ fd }) => fd <= 2)]
  const isNodeInternal = ({ fd, target, mode }: Descriptor): boolean => {
    // Node.js reserves a descriptor for its first socket, such as an IPC channel. Above 15, only its own descriptors
    // are marked close-on-exec.
    if (target === '/dev/null')
      return fd > 15 && /^flags:\s+\d*[2367]\d{6}$/m.test(readFileSync(`/proc/self/fdinfo/${fd}`, 'latin1'))
    if (!target.startsWith('pipe:')) return target.startsWith('anon_inode:')
    const hasBothEnds = own.some((other) => other.target === target && other.mode !== mode)
    return hasBothEnds && !callerDescriptors.some((each) => each.target === target)
  }
  return own.filter((each) => !isNodeInternal(each)).map(({ fd }) => fd)
}

interface Descriptor {
  readonly fd: number
  readonly target: string
  /** Tells whether it is open for reading or for writing. */
  readonly mode: number
}

function readDescriptors(pid: number | 'self'): Descriptor[] {
  return listOrEmpty(() => readdirSync(`/proc/${pid}/fd`)).flatMap((name) => {
    const link = `/proc/${pid}/fd/${name}`
    return listOrEmpty(() => [{ fd: Number(name), target: readlinkSync(link), mode: lstatSync(link).mode }])
  })
}

/** Without `/proc`, a caller's pipe looks like those of Node.js, unless an argument names it as in `-var-file=<(…)`. */
function listElsewhere(): number[] {
  if (process.platform === 'win32') return []
  const isNamed = (name: string): boolean => process.argv.some((arg) => arg.endsWith(`/dev/fd/${name}`))
  return listOrEmpty(() => readdirSync('/dev/fd')).flatMap((name) =>
    listOrEmpty(() => {
      const found = fstatSync(Number(name))
      return found.isFile() || found.isSocket() || found.isCharacterDevice() || isNamed(name) ? [Number(name)] : []
    }),
  )
}

function listOrEmpty<T>(read: () => T[]): T[] {
  try {
    return read()
  } catch {
    return []
  }
}

/** The `stdio` of a child that gets all inherited descriptors, each under its own number. */
export function listInheritedStdio(): IOType[] {
  const descriptors = [0, 1, 2, ...listInheritedDescriptors()]
  return Array.from({ length: Math.max(...descriptors) + 1 }, (_, fd) =>
    descriptors.includes(fd) ? 'inherit' : 'ignore',
  )
}

interface InheritingOptions {
  readonly env: NodeJS.ProcessEnv
  readonly stdio: readonly IOType[]
  readonly windowsVerbatimArguments?: boolean
}

/**
 * Like `spawn`, but each variable that `env` does not change keeps its exact bytes. `spawn` always passes decoded
 * copies, so this briefly changes the environment of this process, and lets the child inherit it.
 */
export function spawnPreservingEnv(file: string, args: readonly string[], options: InheritingOptions): ChildProcess {
  const { env, stdio, ...rest } = options
  const before = { ...process.env }
  const changed = Object.keys({ ...before, ...env }).filter((name) => env[name] !== before[name])
  const apply = (values: NodeJS.ProcessEnv): void => {
    for (const name of changed) {
      if (values[name] === undefined) delete process.env[name]
      else process.env[name] = values[name]
    }
  }
  const child = new ChildProcess() as ChildProcess & { spawn(options: object): void }
  apply(env)
  try {
    child.spawn({ ...rest, file, args: [file, ...args], stdio: [...stdio] })
  } finally {
    apply(before)
  }
  return child
}
