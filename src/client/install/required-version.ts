import { readdirSync } from 'node:fs'
import { join } from 'node:path'
import { tryOrUndefined } from '../../base/errors.ts'
import { readTextFileOrProblem } from '../../base/files/text-file.ts'
import { EMPTY_EVALUATION_SCOPE } from '../../terraform/hcl/evaluation.ts'
import { isOverrideFile, isTofuFile, selectTerraformOrTofuFiles } from '../../terraform/hcl/file-names.ts'
import { getBlocksOfType } from '../../terraform/hcl/hcl-body.ts'
import { evaluateHclStringArgument } from '../../terraform/hcl/requirement-scan.ts'
import { parseHclOrJson } from '../../terraform/hcl/source-tree.ts'
import type { MirroredProgram } from '../../terraform/protocol/programs.ts'
import {
  hasUpperBound,
  lowestPossibleVersion,
  parseModuleVersionConstraint,
  type VersionConstraint,
} from '../../terraform/protocol/versions/version-constraint.ts'

const SCHEMA = { terraform: { labels: 0 }, language: { labels: 0, blocks: { compatible_with: { labels: 0 } } } }
const BLOCK = 'the language block'

/** What the version ranges of one module allow together. */
export interface RequiredVersion {
  readonly source: string
  readonly text: string
  /** Undefined if one of them, or its file, is invalid. */
  readonly constraint: VersionConstraint | undefined
  /** The part that OpenTofu checks from 1.12 on. It leaves `required_version` in `.tf` files to Terraform. */
  readonly forTofu?: RequiredVersion | undefined
}

interface Range {
  readonly file: string
  readonly setting: string
  readonly text: string
}

/** Reads the files in `directory` that the program would read, but not the modules that they call. Never rejects. */
export async function readRequiredVersion(
  { name }: MirroredProgram,
  directory: string,
): Promise<RequiredVersion | undefined> {
  if (name === 'terragrunt') return undefined
  const keywords = name === 'tofu' ? /required_version|compatible_with/ : /required_version/
  const found: Range[] = []
  for (const file of selectTerraformOrTofuFiles(tryOrUndefined(() => readdirSync(directory)) ?? [], 'module', name)) {
    const loaded = await readTextFileOrProblem(join(directory, file))
    if ('problem' in loaded || !keywords.test(loaded.text)) continue
    const ranges = tryOrUndefined(() => parseSettings(file, loaded.text))
    if (ranges === undefined)
      return { source: `${keywords.exec(loaded.text)} in ${file}`, text: '', constraint: undefined }
    found.push(...ranges.filter(({ setting }) => name === 'tofu' || setting !== BLOCK))
  }
  const override = found.findLast(({ file }) => isOverrideFile(file))
  const all = combine(found.filter(({ file, setting }) => setting === BLOCK || !override || file === override.file))
  const forTofu = combine(found.filter(({ file, setting }) => setting === BLOCK || isTofuFile(file)))
  // The range for Terraform can still supply the upper bound that a block lacks.
  const lendsBound =
    forTofu?.constraint &&
    !hasUpperBound(forTofu.constraint) &&
    all?.constraint &&
    lowestPossibleVersion(all.constraint)
  const chosen = found.some(({ setting }) => setting === BLOCK) && !lendsBound ? forTofu : all
  return chosen && { ...chosen, forTofu }
}

function combine(ranges: readonly Range[]): RequiredVersion | undefined {
  if (ranges.length === 0) return undefined
  const text = ranges.map((each) => each.text).join(', ')
  const source = [...Map.groupBy(ranges, ({ setting }) => setting)]
    .map(([setting, same]) => `${setting} in ${[...new Set(same.map(({ file }) => file))].join(' and ')}`)
    .join(' with ')
  // Clients parse it with the same library as a module's version.
  return { source, text, constraint: tryOrUndefined(() => parseModuleVersionConstraint(text)) }
}

function parseSettings(file: string, content: string): Range[] {
  const root = parseHclOrJson(file, content, SCHEMA)
  const compatible = getBlocksOfType(root, 'language').flatMap(({ body }) => getBlocksOfType(body, 'compatible_with'))
  return [...compatible, ...getBlocksOfType(root, 'terraform')].flatMap(({ type, body }) => {
    const [name, setting = name] = type === 'terraform' ? ['required_version'] : ['opentofu', BLOCK]
    const argument = body.attributes.get(name)
    const text = argument && evaluateHclStringArgument(argument, EMPTY_EVALUATION_SCOPE)
    return text === undefined ? [] : { file, setting, text }
  })
}
