import { access, constants, readdir, stat } from 'node:fs/promises'
import { isAbsolute } from 'node:path'
import { getErrnoCode } from '../base/files/storage-error.ts'
import type { StringWithLine } from '../terraform/hcl/cli-config/hcl1-values.ts'
import type { LoadedCliConfigFile } from './cli-config-file.ts'
import { createDoctorFindingFactory, type DoctorFinding } from './finding.ts'

const report = createDoctorFindingFactory('client file')

/** Checks that the directories named in a CLI configuration exist on this machine and are usable. */
export async function diagnoseCliConfigDirectories(file: LoadedCliConfigFile): Promise<DoctorFinding[]> {
  const { pluginCache, installations } = file.settings
  const [installation] = installations
  const mirrors = installation?.methods.filter(({ kind }) => kind === 'filesystem_mirror') ?? []
  const found = await Promise.all([
    pluginCache === undefined ? undefined : checkPluginCache(pluginCache, file),
    ...mirrors.map(({ location }) => checkFilesystemMirror(location, file)),
    ...[...(installation?.overrides.values() ?? [])].map((directory) => checkDevOverride(directory, file)),
  ])
  return found.filter((finding) => finding !== undefined)
}

/** The plugin cache is the only path in which clients expand environment variables. */
async function checkPluginCache(
  { text, line }: StringWithLine,
  file: LoadedCliConfigFile,
): Promise<DoctorFinding | undefined> {
  const { env } = file.context
  const directory = text.replace(/\$(?:\{(\w+)\}|(\w+))/g, (_, braced = '', plain = '') => env[braced || plain] ?? '')
  if (directory === '') return undefined
  const where = `${file.formatLocation(line)}: the plugin cache ${directory}`
  const fault = findPathProblem(directory, '$HOME')
  if (fault !== undefined) return report.warning(`${where} ${fault.text}`, fault.remedy)
  const state = await getDirectoryState(directory, constants.R_OK | constants.W_OK | constants.X_OK)
  switch (state) {
    case 'usable':
      return undefined
    case 'missing':
      return report.warning(
        `${where} does not exist, so every client command prints an error`,
        `Create it (mkdir -p ${directory}), or remove plugin_cache_dir.`,
      )
    case 'file':
      return report.problem(`${where} is not a directory`, 'Set plugin_cache_dir to a directory, or remove it.')
    case 'closed':
      return report.warning(
        `${where} cannot be written by this user`,
        `Give the users who run the client write access to ${directory}.`,
      )
  }
}

async function checkFilesystemMirror(
  { text, line }: StringWithLine,
  file: LoadedCliConfigFile,
): Promise<DoctorFinding | undefined> {
  const where = `${file.formatLocation(line)}: the filesystem_mirror ${text}`
  const fault = findPathProblem(text, 'the absolute path')
  if (fault !== undefined) return report.problem(`${where} ${fault.text}`, fault.remedy)
  const state = await getDirectoryState(text, constants.R_OK | constants.X_OK)
  const remedy = 'Create the directory, correct its path, or remove the filesystem_mirror.'
  if (state === 'missing')
    return report.problem(`${where} does not exist, so clients fail for each provider that they look up there`, remedy)
  if (state === 'file') return report.problem(`${where} is not a directory`, remedy)
  if (state === 'closed')
    return report.problem(
      `${where} cannot be read by this user`,
      `Give the users who run the client read access to ${text}.`,
    )
  if (await hasProviders(text)) return undefined
  return report.warning(
    `${where} has no HOST/NAMESPACE/TYPE directories, where clients look for providers`,
    'Fill it with: terraform providers mirror DIR.',
  )
}

async function checkDevOverride(
  { text, line }: StringWithLine,
  file: LoadedCliConfigFile,
): Promise<DoctorFinding | undefined> {
  if (text.includes('$') || (await getDirectoryState(text, constants.R_OK)) !== 'missing') return undefined
  return report.warning(
    `${file.formatLocation(line)}: the directory ${text} of dev_overrides does not exist`,
    'Build the provider there.',
  )
}

/** Explains why clients may interpret a path differently than its author intended. */
function findPathProblem(path: string, instead: string): { text: string; remedy: string } | undefined {
  if (/\p{Cc}/u.test(path)) {
    return {
      text: 'contains a control character, because a backslash starts an escape',
      remedy: 'Write / or \\\\ for each backslash.',
    }
  }
  if (/^~(?:\/|$)/.test(path)) {
    return {
      text: 'starts with a directory called "~": only shells expand it to the home directory',
      remedy: `Write ${instead}.`,
    }
  }
  if (/\$\{?\w/.test(path)) {
    return { text: 'is used literally: clients expand no variables here', remedy: `Write ${instead}.` }
  }
  if (isAbsolute(path) || /^[A-Za-z]:[\\/]/.test(path)) return undefined
  return { text: 'is relative to the directory in which the client is started', remedy: 'Write the absolute path.' }
}

async function getDirectoryState(path: string, permissions: number): Promise<'usable' | 'missing' | 'file' | 'closed'> {
  try {
    if (!(await stat(path)).isDirectory()) return 'file'
    await access(path, permissions)
    return 'usable'
  } catch (error) {
    return getErrnoCode(error) === 'ENOENT' ? 'missing' : 'closed'
  }
}

/** Looks no further than the first provider. */
async function hasProviders(directory: string, depth = 3): Promise<boolean> {
  if (depth === 0) return true
  const entries = await readdir(directory, { withFileTypes: true }).catch(() => [])
  for (const entry of entries.slice(0, 1_000)) {
    if (!entry.isFile() && (await hasProviders(`${directory}/${entry.name}`, depth - 1))) return true
  }
  return false
}
