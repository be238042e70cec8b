import type { Command } from 'commander'
import { z } from 'zod'
import { WantedList } from '../../admin-api/wanted.ts'
import { pluralize } from '../../base/plural.ts'
import { redactInput } from '../../base/redaction.ts'
import { CommandError, cliUsageError } from '../../command-line/command-error.ts'
import { print, printJson, printNotice } from '../../command-line/terminal/output.ts'
import { collectRepeatedOption } from '../../command-line/text-files.ts'
import { type AdminCommandOptions, addAdminOptions, createAdminClient } from '../api/options.ts'

const EXAMPLES = [
  'terramirror wanted > wanted.txt            at the sealed mirror',
  'terramirror warm --from-file wanted.txt    at the online mirror',
  'terramirror wanted --json                  also who needed each item, and when',
  "terramirror wanted --dismiss 'LINE'        forget one entry, such as a typo",
  'terramirror wanted --clear                 forget all entries',
]

/** `terramirror wanted`: what callers needed and the mirror does not have, as a list for `warm --from-file`. */
export function defineWantedCommand(command: Command): void {
  command.option('--clear', 'remove the printed entries from the list', false)
  command.option('--dismiss <line>', 'print and remove only this entry; repeatable', collectRepeatedOption, [])
  addAdminOptions(command, EXAMPLES).action(
    async (options: AdminCommandOptions & { clear: boolean; dismiss: string[] }) => {
      const dismissed = options.dismiss.map((line) => line.trim())
      if (options.clear && dismissed.length > 0) throw cliUsageError('use either --clear or --dismiss')
      const client = await createAdminClient(command, options)
      const list = await client.request({ path: ['wanted'], schema: WantedList })
      const unknown = dismissed.find((line) => !list.items.some((item) => item.line === line))
      if (unknown !== undefined) {
        throw new CommandError(
          `${JSON.stringify(redactInput(unknown, 600))} is not on the wanted list, so nothing was dismissed. Pass a whole line of "terramirror wanted", in quotes.`,
        )
      }
      if (dismissed.length > 0) list.items = list.items.filter(({ line }) => dismissed.includes(line))
      const lines = list.items.map(({ line }) => line)
      if (options.json) await printJson(list)
      else if (lines.length === 0) printNotice('the wanted list is empty')
      else await print(lines)
      if (options.clear || dismissed.length > 0)
        await client.request({ method: 'DELETE', path: ['wanted'], body: { lines }, schema: z.unknown() })
      else if (!options.json) printUncertainties(list)
    },
  )
}

/** Prints to standard error, so that the list stays valid for `warm`. */
function printUncertainties({ items, listedWithoutFetch = [] }: WantedList): void {
  const guesses = items.filter(({ isGuess }) => isGuess).length
  if (guesses > 0)
    printNotice(
      `the version is a guess in ${pluralize(guesses, 'line')}, because no client named one; --json marks each`,
    )
  if (listedWithoutFetch.length > 0) {
    const count = pluralize(listedWithoutFetch.length, 'item')
    printNotice(
      `clients listed the versions of ${count} and fetched none, so a version may be missing; --json names them`,
    )
  }
}
