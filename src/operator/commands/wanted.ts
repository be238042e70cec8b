import type { Command } from 'commander'
import { z } from 'zod'
import { WantedList } from '../../admin-api/wanted.ts'
import { note, print, printJson } from '../../command-line/terminal/output.ts'
import { type AdminOptions, addAdminOptions, openAdminClient } from '../api/options.ts'

const EXAMPLES = [
  'terramirror wanted > wanted.txt            at the sealed mirror',
  'terramirror warm --from-file wanted.txt    at the online mirror',
  'terramirror wanted --json                  also who needed each item, and when',
  'terramirror wanted --clear                 forget all entries, such as typos',
]

/** `terramirror wanted`: what callers needed and the mirror does not have, as a list for `warm --from-file`. */
export function defineWanted(command: Command): void {
  command.option('--clear', 'remove the printed entries from the list', false)
  addAdminOptions(command, EXAMPLES).action(async (options: AdminOptions & { clear: boolean }) => {
    const client = await openAdminClient(command, options)
    const list = await client.request({ path: ['wanted'], schema: WantedList })
    const lines = list.items.map(({ line }) => line)
    if (options.json) await printJson(list)
    else if (lines.length === 0) note('nothing is wanted')
    else await print(lines.map((line) => `${line}\n`).join(''))
    if (options.clear)
      await client.request({ method: 'DELETE', path: ['wanted'], body: { lines }, schema: z.unknown() })
  })
}
