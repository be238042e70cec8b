import { isMirrorError } from '../../base/errors.ts'
import { parseVersionConstraint } from '../protocol/versions/version-constraint.ts'
import type { ComputedProvider, ModuleConfiguration } from './configuration.ts'
import { createConstScope, HclInvalidReferenceError } from './const-scope.ts'
import { evaluateExpression, type HclEvaluationScope } from './evaluation.ts'
import { isTofuFile } from './file-names.ts'
import type { HclExpression } from './hcl-body.ts'
import { getImpliedProviderSource, isBuiltinProvider, parseProviderSource } from './provider-source.ts'
import {
  addProviderToScan,
  createRequirementLocation,
  createUnevaluableHclProblem,
  type RequirementLocation,
  type RequirementScan,
} from './requirement-scan.ts'
import { pauseScan } from './scan-budget.ts'
import type { SourceTree } from './source-tree.ts'
import { asHclString, HclNotConstantError, tryEvaluateHcl } from './value.ts'

type EvaluatedArguments = { source?: string; version?: string }

const TOFU_REMEDY = 'Write the source and version as constant strings. If only Terraform is used, pass --for terraform.'

/** Adds the providers whose source or version uses locals or variables, as Terraform 1.17 allows. */
export async function scanComputedProviders(
  configuration: ModuleConfiguration,
  { tree, scope }: { tree: SourceTree; scope: HclEvaluationScope },
  scan: RequirementScan,
): Promise<void> {
  if (configuration.computedProviders.length === 0) return
  const constScope = createConstScope(configuration, scope)
  const isPackage = tree.files.exists === undefined
  for (const provider of configuration.computedProviders) {
    await pauseScan(scan)
    const location = createRequirementLocation({ tree, path: provider.file }, provider.line, scan)
    const values = evaluateArguments(provider, constScope, location, scan)
    // Inside a package, it is best effort, like a computed module call.
    const optional = location.optional || isPackage
    if (values !== undefined) addProvider(provider, values, { ...location, optional }, scan)
  }
}

/** Reports a problem and returns undefined, unless the client accepts all arguments and their values are known. */
function evaluateArguments(
  { name, file, expressions }: ComputedProvider,
  scope: HclEvaluationScope,
  location: RequirementLocation,
  { client, requirements: { problems, clients } }: RequirementScan,
): EvaluatedArguments | undefined {
  const values: EvaluatedArguments = {}
  const unknown: typeof problems = []
  for (const argument of ['source', 'version'] as const) {
    const item = expressions[argument]
    if (item === undefined) continue
    const what = `the ${argument} of the provider ${name}`
    const at = { ...location, line: item.line }
    const result = tryEvaluateHcl(() => evaluateArgument(argument, item.value, scope))
    if (result instanceof HclInvalidReferenceError) {
      const reason = `Unsuitable value: ${what} must be a constant string: ${result.message}`
      return void problems.push({ ...at, kind: 'invalid', reason })
    }
    if (result instanceof HclNotConstantError) unknown.push(createUnevaluableHclProblem(what, at, result))
    else if (result !== undefined) values[argument] = result
  }
  const needsTerraform = !isTofuFile(file)
  if (needsTerraform) clients.add('terraform')
  if (client === 'tofu') {
    const reason = `OpenTofu accepts only a constant string as the source or version of the provider ${name}`
    return void problems.push({ ...location, kind: 'invalid', reason, remedy: TOFU_REMEDY, needsTerraform })
  }
  problems.push(...unknown)
  return unknown.length === 0 ? values : undefined
}

/** A null version allows every version, but a null source is an error. */
function evaluateArgument(
  argument: keyof EvaluatedArguments,
  expression: HclExpression,
  scope: HclEvaluationScope,
): string | undefined {
  const value = evaluateExpression(expression, scope)
  return value === null && argument === 'version' ? undefined : asHclString(value).trim()
}

function addProvider(
  { name, blockConstraints }: ComputedProvider,
  values: EvaluatedArguments,
  location: RequirementLocation,
  scan: RequirementScan,
): void {
  try {
    const source = parseProviderSource(values.source ?? getImpliedProviderSource(name))
    if (values.version !== undefined) parseVersionConstraint(values.version)
    const constraint = [values.version, ...blockConstraints].filter(Boolean).join(', ') || undefined
    if (!isBuiltinProvider(source)) addProviderToScan({ ...location, source, constraint }, scan)
  } catch (error) {
    if (!isMirrorError(error)) throw error
    scan.requirements.problems.push({ ...location, kind: 'invalid', reason: error.message })
  }
}
