import { readdirSync } from 'node:fs'
import { join } from 'node:path'
import { tryOrUndefined } from '../../base/errors.ts'
import { readTextFileOrProblem } from '../../base/files/text-file.ts'
import { EMPTY_EVALUATION_SCOPE } from '../../terraform/hcl/evaluation.ts'
import { isOverrideFile, selectTerraformOrTofuFiles } from '../../terraform/hcl/file-names.ts'
import { getBlocksOfType } from '../../terraform/hcl/hcl-body.ts'
import { evaluateHclStringArgument } from '../../terraform/hcl/requirement-scan.ts'
import { parseHclOrJson } from '../../terraform/hcl/source-tree.ts'
import type { MirroredProgram } from '../../terraform/protocol/programs.ts'
import {
  parseModuleVersionConstraint,
  type VersionConstraint,
} from '../../terraform/protocol/versions/version-constraint.ts'

/** What the `required_version` settings of one module allow together. */
export interface RequiredVersion {
  readonly source: string
  readonly text: string
  /** Undefined if one of them, or its file, is invalid. */
  readonly constraint: VersionConstraint | undefined
}

/** Reads the files in `directory` that the program would read, but not the modules that they call. Never rejects. */
export async function readRequiredVersion(
  { name }: MirroredProgram,
  directory: string,
): Promise<RequiredVersion | undefined> {
  if (name === 'terragrunt') return undefined
  const found = []
  for (const file of selectTerraformOrTofuFiles(tryOrUndefined(() => readdirSync(directory)) ?? [], 'module', name)) {
    const loaded = await readTextFileOrProblem(join(directory, file))
    if ('problem' in loaded || !loaded.text.includes('required_version')) continue
    const texts = tryOrUndefined(() => parseSettings(file, loaded.text))
    if (texts === undefined) return { source: `required_version in ${file}`, text: '', constraint: undefined }
    if (texts.length > 0) found.push({ file, texts })
  }
  if (found.length === 0) return undefined
  const override = found.findLast(({ file }) => isOverrideFile(file))
  const effective = override ? [override] : found
  const text = effective.flatMap(({ texts }) => texts).join(', ')
  const source = `required_version in ${effective.map(({ file }) => file).join(' and ')}`
  // Clients parse it with the same library as a module's version.
  return { source, text, constraint: tryOrUndefined(() => parseModuleVersionConstraint(text)) }
}

function parseSettings(file: string, content: string): string[] {
  return getBlocksOfType(parseHclOrJson(file, content, { terraform: { labels: 0 } }), 'terraform').flatMap(
    ({ body }) => {
      const setting = body.attributes.get('required_version')
      return (setting && evaluateHclStringArgument(setting, EMPTY_EVALUATION_SCOPE)) ?? []
    },
  )
}
