import { tryOrUndefined } from '../../../base/errors.ts'
import { parseProgramConstraint } from '../../../terraform/protocol/programs.ts'
import { describeInvalidVersionPin, parseVersionPinFile } from '../../../terraform/protocol/version-files.ts'
import type { ParsedWarmRequest, ProviderToWarm } from './parsed-warm-request.ts'
import { intersectVersionConstraintsToWarm } from './requested-version.ts'

/** Adds the programs that version files pin. They are best effort, because the configuration works without them. */
export function addProgramsFromVersionFiles(
  request: ParsedWarmRequest,
  files: Readonly<Record<string, string>>,
  isExtra: boolean,
): ParsedWarmRequest {
  const providers: ProviderToWarm[] = [...request.providers]
  const notCovered = [...request.notCovered]
  for (const [file, content] of Object.entries(files)) {
    for (const { program, line, text } of parseVersionPinFile(file, content)) {
      const constraint = tryOrUndefined(() => parseProgramConstraint(text))
      if (constraint === undefined) {
        const remedy = `Pin one version, or name it: terramirror warm ${program.name}@VERSION.`
        notCovered.push({ file, line, reason: `${program.name}: ${describeInvalidVersionPin(text)}`, remedy, isExtra })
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
  return { ...request, providers, notCovered }
}
