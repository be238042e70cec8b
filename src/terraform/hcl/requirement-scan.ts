import type { TerraformOrTofu } from '../protocol/client-configuration.ts'
import type { Hostname } from '../protocol/hostname.ts'
import { formatProviderAddress } from '../protocol/provider-address.ts'
import { evaluateExpression, type HclEvaluationScope } from './evaluation.ts'
import type { HclExpressionWithLine } from './hcl-body.ts'
import { HclFileError } from './hcl-file-error.ts'
import type { LockedProvider } from './lock-file.ts'
import type { ProviderRequirement } from './provider-requirements.ts'
import { chargeScan, SCAN_STEPS, ScanBudget } from './scan-budget.ts'
import { HclFileMissingOrTooLargeError, type SourceDirectory } from './source-tree.ts'
import { asHclString, CatchableHclError, HclNotConstantError, tryEvaluateHcl } from './value.ts'

/** Lines count from 1. */
export interface FileAndLine {
  readonly file: string
  readonly line: number
}

/** Where a provider or module is required. If it is `optional`, a failed fetch does not fail the job. */
export interface RequirementLocation extends FileAndLine {
  readonly optional: boolean
  /** Only the state or another setup could need the item, so it may be missing from its registry. */
  readonly isUnused?: boolean
  /** The location is an entry of a lock file. */
  readonly isLocked?: boolean
  /** The item is probably not needed. It is fetched just in case, and a failure is only a warning. */
  readonly isExtra?: boolean
  /** The item is needed only if this second client is in use too, which the request does not say. */
  readonly guessedClient?: TerraformOrTofu
}

/**
 * Why something may be missing. Clients reject `syntax` and `invalid` too. `unknown` is valid, but cannot be worked out
 * from the files. `missing` is a called directory that does not exist.
 */
export type RequirementScanProblemKind = 'syntax' | 'invalid' | 'unknown' | 'missing'

/** A part of a configuration that the scan could not follow. */
export interface RequirementScanProblem extends FileAndLine {
  readonly kind: RequirementScanProblemKind
  readonly reason: string
  /** Replaces the usual remedy for its kind. */
  readonly remedy?: string | undefined
  /** The result may well be complete, so this fails nothing. */
  readonly isWarning?: boolean
  /** Only OpenTofu and versions of Terraform before 1.17 reject the syntax. */
  readonly needsTerraform?: boolean
  /** The path of the missing directory. */
  readonly directory?: string
  /** The missing directory is called as a symbol library. */
  readonly isLibrary?: boolean
  /** The registry that Terragrunt contacts directly. That is no problem if it is the mirror itself. */
  readonly directHost?: string
}

/** A call of a module that must be fetched before its own requirements can be read. */
export interface RemoteModuleCall extends RequirementLocation {
  /** As in a module block, evaluated. */
  readonly source: string
  readonly version: string | undefined
  /** `version` is not a constraint. Terragrunt downloads exactly that version, and no other build of it. */
  readonly isVersionLiteral?: boolean
  /** The dotted path of module blocks that lead here, as in `modules.json`. Set only if the scan has a `key`. */
  readonly key?: string
  /** Reads the called directory of the fetched package, with the arguments of this call. */
  follow(directory: SourceDirectory, scan: RequirementScan): Promise<void>
}

/** A directory in which a Terragrunt stack keeps the lock file that it finds there. */
export interface StackLockTarget {
  readonly path: string
  /** The paths of the units are not known, so any lock file below the directory may be kept. */
  readonly isRecursive: boolean
}

/** What `init` installs for some directories, without the requirements of remote modules. */
export class InitRequirements {
  readonly providers: (ProviderRequirement & RequirementLocation)[] = []
  readonly locked: (LockedProvider & RequirementLocation)[] = []
  readonly calls: RemoteModuleCall[] = []
  /** A lock file was scanned without its module, so any of its entries may be required. */
  isLockFileOnly?: boolean
  /** What a Terragrunt unit's `terraform_binary` names: nothing without that setting, and both if it is unknown. */
  unitClients?: readonly TerraformOrTofu[]
  /** Other runs of `init`, which choose their own provider versions. They share the fields below with this run. */
  readonly separate: InitRequirements[] = []
  readonly problems: (RequirementScanProblem & RequirementLocation)[] = []
  /** Local directories that were read as modules or as shared configuration, and so are not roots. */
  readonly called = new Set<string>()
  /** Local directories that were read as symbol libraries. That leaves out their `.tf` files, so they may be roots. */
  readonly libraries = new Set<string>()
  /** Directories that are evidently roots, even if they are called: they have a backend or tests. */
  readonly roots = new Set<string>()
  /** Directories whose `terragrunt.hcl` is included by a unit below them. */
  readonly parents = new Set<string>()
  readonly lockTargets: StackLockTarget[] = []
  /** The directories that a Terragrunt stack generates, with the files of their source if those are known. */
  readonly generated = new Map<string, readonly string[] | undefined>()
  /** The uses of `update_source_with_cas` in fetched Terragrunt files. */
  readonly casSources: FileAndLine[] = []
  /** The clients that the files were evidently written for. */
  readonly clients = new Set<TerraformOrTofu>()
}

/** The state of scanning one root configuration for one client. */
export interface RequirementScan {
  readonly client: TerraformOrTofu
  /** The registry of Terragrunt's `tfr:///` addresses. */
  readonly defaultOrigin: Hostname
  /** Collects the results. */
  readonly requirements: InitRequirements
  /** True below an optional call. */
  readonly optional: boolean
  /** As in `RequirementLocation`, for everything that this root needs. */
  readonly isExtra?: boolean
  /** `client` is the second client of this root, and the request names neither. */
  readonly isGuess?: boolean
  /** The key of the module that is being read, which is empty for the root. Set it to get the keys of calls. */
  readonly key?: string | undefined
  readonly budget: ScanBudget
  readonly signal?: AbortSignal | undefined
}

export function createRequirementScan(
  options: Pick<RequirementScan, 'client' | 'defaultOrigin'> & Partial<RequirementScan>,
): RequirementScan {
  return { optional: false, budget: new ScanBudget(), ...options, requirements: new InitRequirements() }
}

/** Continues a scan for another run of `init`, such as that of one unit of a stack. */
export function forkRequirementScan(scan: RequirementScan): RequirementScan {
  const requirements = { ...scan.requirements, providers: [], locked: [], calls: [], separate: [] }
  scan.requirements.separate.push(requirements)
  return { ...scan, requirements }
}

const CHECK_EXPRESSION =
  'Check the expression. If init accepts it, add what it needs to the command by name, and skip its root with --exclude.'

/**
 * The location for a line of the file at `path`. Whatever a scan adds has a location, so it is charged here.
 * @throws ScanBudgetExceededError
 */
export function createRequirementLocation(
  { tree, path }: SourceDirectory,
  line: number,
  scan: RequirementScan,
): RequirementLocation {
  const location = {
    file: tree.describe(path),
    line,
    optional: scan.optional || tree.files.isOptional?.(path) === true,
    ...(scan.isExtra && { isExtra: true }),
    ...(scan.isGuess && { guessedClient: scan.client }),
  }
  chargeScan(SCAN_STEPS.location + location.file.length * SCAN_STEPS.character)
  scan.budget.position = location
  return location
}

/** @throws ScanBudgetExceededError */
export function addProviderToScan(provider: InitRequirements['providers'][number], scan: RequirementScan): void {
  const { source, constraint = '' } = provider
  scan.budget.chargeLookup(formatProviderAddress(source))
  chargeScan(constraint.length * SCAN_STEPS.character)
  scan.requirements.providers.push(provider)
}

/** @throws `error` if it is not a `HclFileError` */
export function hclFileErrorToProblem(error: unknown, file: string): RequirementScanProblem {
  if (!(error instanceof HclFileError)) throw error
  return {
    file,
    line: error.line ?? 1,
    kind: error instanceof HclFileMissingOrTooLargeError ? 'unknown' : 'syntax',
    reason: error.message,
  }
}

/** Calls `parse` for a file. If the file is invalid, reports that and returns undefined. */
export function parseScannedFileOrReport<T>(
  file: SourceDirectory,
  scan: RequirementScan,
  parse: () => T,
): T | undefined {
  try {
    return parse()
  } catch (error) {
    const location = createRequirementLocation(file, 1, scan)
    scan.requirements.problems.push({ ...location, ...hclFileErrorToProblem(error, location.file) })
    return undefined
  }
}

/**
 * Evaluates an argument that is a string. Undefined if it is not set, or null.
 * @throws HclNotConstantError
 */
export function evaluateHclStringArgument(
  item: HclExpressionWithLine | undefined,
  scope: HclEvaluationScope,
): string | undefined {
  const value = item === undefined ? null : evaluateExpression(item.value, scope)
  return value === null ? undefined : asHclString(value).trim()
}

/** Calls `compute`. If its value is not constant, reports a problem about `what` and returns undefined. */
export function evaluateHclOrReportProblem<T>(
  what: string,
  location: RequirementLocation,
  { requirements }: RequirementScan,
  compute: () => T,
): T | undefined {
  const result = tryEvaluateHcl(compute)
  if (!(result instanceof HclNotConstantError)) return result
  requirements.problems.push(createUnevaluableHclProblem(what, location, result))
  return undefined
}

export function createUnevaluableHclProblem(
  what: string,
  location: RequirementLocation,
  cause: HclNotConstantError,
): RequirementScanProblem & RequirementLocation {
  const remedy = cause.remedy ?? (cause instanceof CatchableHclError ? CHECK_EXPRESSION : undefined)
  return { ...location, kind: 'unknown', reason: `${what} cannot be evaluated: ${cause.message}`, remedy }
}
