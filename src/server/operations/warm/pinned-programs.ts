import { tryOrUndefined } from '../../../base/errors.ts'
import type { TerraformOrTofu } from '../../../terraform/protocol/client-configuration.ts'
import { parseProgramConstraint } from '../../../terraform/protocol/programs.ts'
import {
  describeInvalidVersionPin,
  INVALID_TOML_PROBLEM,
  parseVersionPinFile,
} from '../../../terraform/protocol/version-files.ts'
import type { ParsedWarmRequest, ProviderToWarm } from './parsed-warm-request.ts'
import { intersectVersionConstraintsToWarm } from './requested-version.ts'

/**
 * Adds the programs that version files pin. A file that cannot be read is only a warning, because the configuration
 * works without it. With `isExtra`, so is every failure of these programs.
 */
export function addProgramsFromVersionFiles(
  request: ParsedWarmRequest,
  files: Readonly<Record<string, string>>,
  isExtra: boolean,
): ParsedWarmRequest {
  const providers: ProviderToWarm[] = [...request.providers]
  const unread = [...request.unreadVersionFiles]
  for (const [file, content] of Object.entries(files)) {
    const pins = parseVersionPinFile(file, content)
    if (pins === undefined)
      unread.push({ file, reason: `not read: it ${INVALID_TOML_PROBLEM}`, remedy: 'Correct the file.' })
    for (const { program, line, text } of pins ?? []) {
      const constraint = tryOrUndefined(() => parseProgramConstraint(text))
      if (constraint === undefined) {
        const remedy = `Pin one version, or name it: terramirror warm ${program.name}@VERSION.`
        const reason = `${program.name}: ${describeInvalidVersionPin(text)}`
        unread.push({ file, ...(line > 0 && { line }), reason, remedy })
        continue
      }
      providers.push({
        address: program.address,
        wanted: intersectVersionConstraintsToWarm([{ text, constraint }]),
        platforms: request.platforms,
        origin: { file, line, optional: true, isExtra },
      })
    }
  }
  const warnings = unread.map((gap) => ({ ...gap, isExtra: true }))
  return { ...request, providers, notCovered: [...request.notCovered, ...warnings] }
}

/** The clients of which any of these files pins a version. */
export function listPinnedClients(texts: ReadonlyMap<string, string>): TerraformOrTofu[] {
  const pins = [...texts].flatMap(([path, text]) => parseVersionPinFile(path, text) ?? [])
  return (['terraform', 'tofu'] as const).filter((client) => pins.some(({ program }) => program.name === client))
}
