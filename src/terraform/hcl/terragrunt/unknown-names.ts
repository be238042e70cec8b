import { getOrCompute } from '../../../base/get-or-compute.ts'
import { getBlocksOfType, type HclBody } from '../hcl-body.ts'
import type { ParsedTextCache } from '../parsed-text-cache.ts'
import { createRequirementLocation, type RequirementScan, type RequirementScanProblem } from '../requirement-scan.ts'
import { chargeScan, SCAN_STEPS } from '../scan-budget.ts'
import type { SourceTree } from '../source-tree.ts'
import { listBlocksWithSource, UNFOLLOWED_SOURCE_REMEDY } from '../unknown-blocks.ts'
import type { TerragruntConfigLayer } from './layers.ts'

/** Before you raise this, add its names below, and follow or report each one that changes what `init` installs. */
const NEWEST_TERRAGRUNT = '1.3.0-rc1'

/** The top-level names of units and stacks, with those that Terragrunt has removed. */
const TOP_LEVEL_NAMES = new Set([
  'catalog',
  'dependencies',
  'dependency',
  'download_dir',
  'engine',
  'errors',
  'exclude',
  'feature',
  'generate',
  'iam_assume_role_duration',
  'iam_assume_role_session_name',
  'iam_role',
  'iam_web_identity_token',
  'include',
  'inputs',
  'locals',
  'outputs',
  'prevent_destroy',
  'remote_state',
  'retry_max_attempts',
  'retry_sleep_interval_sec',
  'retryable_errors',
  'skip',
  'stack',
  'terraform',
  'terraform_binary',
  'terraform_version_constraint',
  'terragrunt_version_constraint',
  'unit',
  'values',
  'variables',
])

const TERRAFORM_BLOCK_NAMES = new Set([
  'after_hook',
  'before_hook',
  'copy_terraform_lock_file',
  'error_hook',
  'exclude_from_copy',
  'extra_arguments',
  'include_in_copy',
  'mutable',
  'no_dot_terragrunt_cache',
  'source',
  'update_source_with_cas',
  'version',
])

const UNKNOWN_NAME_REMEDY =
  'If it changes what init installs, get the exact list with "terramirror exec --record FILE" in a fresh checkout, and warm it with --no-follow-modules --from-file FILE.'

/**
 * The first warning about each name in a request, whose trees all share one cache. Later scans repeat that warning with
 * its location, so the report lists it once, even if the first scan is discarded.
 */
const firstWarnings = new WeakMap<ParsedTextCache, Map<string, RequirementScanProblem>>()

/** Warns of the names in a Terragrunt file that could make it download something that the scan does not find. */
export function warnOfUnknownTerragruntNames(
  tree: SourceTree,
  { path, body }: TerragruntConfigLayer,
  scan: RequirementScan,
): void {
  const warnings = getOrCompute(firstWarnings, tree.parsedTexts, () => new Map())
  const warn = (line: number, reason: string, remedy: string) => {
    const location = createRequirementLocation({ tree, path }, line, scan)
    chargeScan(reason.length * SCAN_STEPS.character)
    const create = (): RequirementScanProblem => ({
      file: location.file,
      line,
      kind: 'unknown',
      isWarning: true,
      reason,
      remedy,
    })
    scan.requirements.problems.push({ ...location, ...getOrCompute(warnings, reason, create) })
  }
  const check = (inner: HclBody, known: ReadonlySet<string>, where: string) => {
    for (const [name, line] of listUnknownNames(inner, known)) {
      const reason = `${JSON.stringify(name)} ${where} is ignored, because this mirror follows Terragrunt up to ${NEWEST_TERRAGRUNT}`
      warn(line, reason, UNKNOWN_NAME_REMEDY)
    }
  }
  check(body, TOP_LEVEL_NAMES, 'at the top level')
  for (const block of getBlocksOfType(body, 'terraform'))
    check(block.body, TERRAFORM_BLOCK_NAMES, 'in the terraform block')
  const engine = listBlocksWithSource(body, (type) => type === 'engine')[0]
  if (engine !== undefined)
    warn(engine.line, 'the source of the "engine" block is not followed', UNFOLLOWED_SOURCE_REMEDY)
}

/** With the first line of each. Blocks and arguments count alike, because the JSON syntax does not tell them apart. */
function listUnknownNames({ attributes, blocks }: HclBody, known: ReadonlySet<string>): Map<string, number> {
  chargeScan((attributes.size + blocks.length) * SCAN_STEPS.block)
  const unknown = new Map<string, number>()
  for (const [name, { nameLine }] of attributes) if (!known.has(name)) unknown.set(name, nameLine)
  for (const { type, line } of blocks) if (!known.has(type) && !unknown.has(type)) unknown.set(type, line)
  return unknown
}
