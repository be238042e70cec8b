import type { Command } from 'commander'
import { z } from 'zod'
import { WantedList } from '../../admin-api/wanted.ts'
import { note, print, printJson } from '../../command-line/terminal/output.ts'
import { type AdminOptions, addAdminOptions, openAdminClient } from '../api/options.ts'

const EXAMPLES = [
  'terramirror wanted --clear                 forget all entries, such as typos',
  'terramirror wanted > wanted.txt            at the sealed mirror',
  'terramirror warm --from-file wanted.txt    at the online mirror',
  'terramirror wanted --json                  also who needed each item, and when',
]

/** `terramirror wanted`: what callers needed and the mirror does not have, as a list for `warm --from-file`. */
export function defineWanted(command: Command): void {
  command.option('--clear', 'empty the list after printing it', false)
  addAdminOptions(command, EXAMPLES).action(async (options: AdminOptions & { clear: boolean }) => {
    const client = await openAdminClient(command, options)
    const list = await client.request({ path: ['wanted'], schema: WantedList })
    if (options.json) await printJson(list)
    else if (list.items.length === 0) note('nothing is wanted')
    else await print(list.items.map(({ line }) => `${line}\n`).join(''))
    if (options.clear) await client.request({ method: 'DELETE', path: ['wanted'], schema: z.unknown() })
  })
}
