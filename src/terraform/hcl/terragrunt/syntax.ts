import type { HclBody } from '../hcl-body.ts'
import { HclFileError } from '../hcl-file-error.ts'
import type { HclJsonBlockSchema } from '../json-syntax.ts'
import type { SourceDirectory, SourceTree } from '../source-tree.ts'
import { HclNotConstantError } from '../value.ts'
import { TERRAGRUNT_MISSING_FILE_REMEDY } from './functions.ts'

const SCHEMA: HclJsonBlockSchema = {
  terraform: {
    labels: 0,
    blocks: { extra_arguments: { labels: 1 }, before_hook: { labels: 1 }, after_hook: { labels: 1 } },
  },
  locals: { labels: 0 },
  include: { labels: 0 },
  generate: { labels: 1 },
  feature: { labels: 1 },
  values: { labels: 0, blocks: { value: { labels: 1 } } },
  variables: { labels: 0 },
}

/** @throws HclFileError */
export function parseTerragruntFile({ tree, path }: SourceDirectory): HclBody {
  return tree.parseOnce('terragrunt', path, SCHEMA, (body) => body)
}

/**
 * Calls `open` for a file that an expression needs.
 * @throws HclNotConstantError if the file is missing or invalid
 */
export function openReferencedFile<T>(tree: SourceTree, path: string, open: () => T): T {
  try {
    return open()
  } catch (error) {
    if (!(error instanceof HclFileError)) throw error
    const location = [tree.describe(path), error.line].filter(Boolean).join(':')
    const isMissing = tree.files.exists?.(path) === false
    throw isMissing
      ? new HclNotConstantError(`${location} does not exist`, TERRAGRUNT_MISSING_FILE_REMEDY)
      : new HclNotConstantError(`${location}: ${error.message}`)
  }
}
