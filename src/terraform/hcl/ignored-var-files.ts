import { tryOrUndefined } from '../../base/errors.ts'
import { getTerraformFileKind } from './file-names.ts'
import { joinSourceTreePath, parseHclOrJson } from './source-tree.ts'

/** The names of the entries of a directory. */
export type DirectoryEntryLister = (directory: string) => { files: readonly string[]; directories: readonly string[] }

/** True if Terragrunt files name variable files. They then also say which of them `init` gets in a unit. */
export function namesTerragruntVariableFiles(texts: ReadonlyMap<string, string>): boolean {
  return [...texts].some(([path, text]) => /\.hcl(?:\.json)?$/.test(path) && /vars?[-_]file/.test(text))
}

/** The files of a root that may be meant for `-var-file`, such as `prod.tfvars` or `env/prod.tfvars`. */
export function listVarFileCandidates(root: string, list: DirectoryEntryLister): string[] {
  const below = list(root)
    .directories.filter((name) => !name.startsWith('.'))
    .map((name) => joinSourceTreePath(root, name))
    .filter((directory) => !list(directory).files.some((name) => getTerraformFileKind(name) === 'module'))
  return [root, ...below].flatMap((directory) =>
    list(directory)
      .files.filter((name) => /\.tfvars(?:\.json)?$/.test(name))
      .filter((name) => directory !== root || getTerraformFileKind(name) !== 'variables')
      .map((name) => joinSourceTreePath(directory, name)),
  )
}

/**
 * Reports where such a file sets one of `names`, which sources or versions use. We cannot know whether `init` gets the
 * file. Reports nothing if it is invalid, as templates and encrypted files are.
 */
export function reportIgnoredVarFile(file: string, text: string, names: readonly string[]) {
  const attributes = tryOrUndefined(() => parseHclOrJson(file, text, {}).attributes)
  return [...(attributes ?? [])]
    .filter(([name]) => names.includes(name))
    .map(([name, { line }]) => ({
      file,
      line,
      reason: `a source or version depends on var.${name}, and its value in this file for -var-file was not used`,
      remedy: `Run warm with --env 'TF_CLI_ARGS=-var ${name}=VALUE' for each value that init gets. With --pin, give each run its own set.`,
    }))
}
