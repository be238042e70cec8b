import { posix } from 'node:path'
import { type LocalGitContext, runLocalGit } from '../../command-line/local-git.ts'
import { isTfOrTofuFile } from '../../terraform/hcl/module-check.ts'
import { listGitRecords } from './git-checkout.ts'

/** The parts of a module's address that a tag may name, and the version to publish. */
export interface ModuleVersionToPublish {
  readonly name: string
  readonly system: string
  readonly version: string
}

export interface ModuleTags {
  readonly names: readonly string[]
  /** False if the tags may be those of another module or product in the repository. */
  readonly areCertain: boolean
}

/** What may precede a module's name in its own tag. Any other word may make it another name: `hub-network`. */
const NEUTRAL_WORDS = /^(?:-(?:releases?|modules?|terraform|tf))*$/
/** These often have a subdirectory for each module, which is never released. */
const SAMPLES = /(?:^|\/)(?:examples?|tests?)\//

/**
 * The tags that end with the version. Prefers those that are certainly the module's own, then other tags with its name,
 * then tags without a prefix. Ignores tags that name another directory.
 * @throws Error if git fails
 */
export async function findModuleTags(git: LocalGitContext, module: ModuleVersionToPublish): Promise<ModuleTags> {
  const { name, system, version } = module
  const listed = (await runLocalGit(git, ['tag', '--list', '--no-column', `*${version}`])).split('\n')
  const tags = listed.filter((tag) => tag !== '' && !/\d\.?$/.test(tag.slice(0, -version.length)))
  if (tags.length === 0) return { names: [], areCertain: false }

  const directory = (await runLocalGit(git, ['rev-parse', '--show-prefix'])).replace(/\/?\n$/, '')
  const listTree = (option: string) => listGitRecords(git, ['ls-tree', option, '--name-only', '--full-tree', 'HEAD'])
  const ownNames = [name, `${system}-${name}`, `${name}-${system}`, directory].flatMap(listSlugsOfEndings)
  const allNames = [...ownNames, ...(await listTree('-dr')).flatMap(listSlugsOfEndings)]
  const longestFirst = allNames.filter((each) => each !== '-').sort((a, b) => b.length - a.length)
  const namesOfRivals = new Set(listRivalDirectories(directory, await listTree('-r')).flatMap(listSlugsOfEndings))

  const groups = Object.groupBy(tags, (tag) => {
    const isPlain = tag === version || tag === `v${version}`
    if (isPlain) return directory === '' ? 'certain' : 'plain'
    const prefix = slugify(tag.slice(0, -version.length)).replace(/-v-$/, '-')
    const named = longestFirst.find((each) => prefix.endsWith(each))
    if (named === undefined) return 'prefixed'
    if (!ownNames.includes(named)) return 'foreign'
    const isWholeName = NEUTRAL_WORDS.test(prefix.slice(0, -named.length))
    return isWholeName && !namesOfRivals.has(named) ? 'certain' : 'similar'
  })
  const candidates = groups.certain ?? groups.similar ?? groups.plain ?? groups.prefixed ?? []
  const certain: string[] = []
  // Some release tools tag a commit that has only the module's files, at its top. Then every path would differ.
  for (const tag of groups.certain ?? []) if (await hasCurrentDirectory(git, tag)) certain.push(tag)
  return certain.length > 0 ? { names: certain, areCertain: true } : { names: candidates, areCertain: false }
}

/** @throws Error if git fails */
export async function hasGitTags(git: LocalGitContext): Promise<boolean> {
  return (await runLocalGit(git, ['for-each-ref', '--count=1', 'refs/tags'])) !== ''
}

/**
 * The other modules that have as good a claim to a name that they share with `directory`. `network/v1.0.0` may mean
 * `aws/network` or `gcp/network`, but it means `modules/network` rather than `live/prod/network`.
 */
function listRivalDirectories(directory: string, files: readonly string[]): string[] {
  const depthOf = (path: string): number => (path === '' ? 0 : path.split('/').length)
  const code = files.filter((path) => isTfOrTofuFile(path) && !SAMPLES.test(path))
  const modules = new Set(code.map((path) => posix.dirname(path)))
  return [...modules].filter((other) => other !== directory && depthOf(other) <= depthOf(directory))
}

async function hasCurrentDirectory(git: LocalGitContext, tag: string): Promise<boolean> {
  return (await listGitRecords(git, ['ls-tree', `refs/tags/${tag}`])).length > 0
}

/** `-a-b-` and `-b-` for `a/b`. */
function listSlugsOfEndings(path: string): string[] {
  return path.split('/').map((_, at, parts) => slugify(parts.slice(at).join('/')))
}

function slugify(text: string): string {
  return `-${text}-`.toLowerCase().replaceAll(/[^\p{L}\d]+/gu, '-')
}
