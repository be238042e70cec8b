import { attempt } from '../../../base/errors.ts'
import { parseProgramVersion } from '../../../terraform/protocol/programs.ts'
import { describeInvalidPin, parseVersionFile } from '../../../terraform/protocol/version-files.ts'
import type { WantedItems, WantedProvider } from './wanted-items.ts'
import { wantedByAll } from './wanted-version.ts'

/** Adds the programs that version files pin. They are best effort, because the configuration works without them. */
export function addPinnedPrograms(
  wanted: WantedItems,
  files: Readonly<Record<string, string>>,
  isExtra: boolean,
): WantedItems {
  const providers: WantedProvider[] = [...wanted.providers]
  const notCovered = [...wanted.notCovered]
  for (const [file, content] of Object.entries(files)) {
    for (const { program, line, text } of parseVersionFile(file, content)) {
      const constraint = attempt(() => parseProgramVersion(text))
      if (constraint === undefined) {
        const remedy = `Pin one version, or name it: terramirror warm ${program.name}@VERSION.`
        notCovered.push({ file, line, reason: `${program.name}: ${describeInvalidPin(text)}`, remedy, isExtra })
        continue
      }
      providers.push({
        address: program.address,
        wanted: wantedByAll([{ text, constraint }]),
        platforms: wanted.platforms,
        origin: { file, line, optional: true, isExtra },
      })
    }
  }
  return { ...wanted, providers, notCovered }
}
