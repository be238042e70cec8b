import { SETUP_NAMES, SETUPS, type SetupName } from './setups.ts'
import { TASKS, type Task } from './tasks.ts'
import type { User, Verdict } from './testbed.ts'

const GENERATED = /(?<=<!-- Written by .* -->\n)[\s\S]*(?=<!-- End of)/

/** The text of a cell, without its emphasis and the number of its remedy. */
export type Cells = (task: Task, setup: SetupName) => string

/** A cell that the page lacks is empty. */
export function readCells(page: string): Cells {
  const lines = (GENERATED.exec(page)?.[0] ?? '').trim().split('\n')
  const [header = [], ...rows] = lines.map((line) => line.slice(2, -2).split(' | '))
  return (task, setup) => {
    const cell = rows.find(([title]) => title === task.title)?.[header.indexOf(SETUPS[setup].title)]
    return cell?.replaceAll(/\*\*| \(\d+\)$/g, '') ?? ''
  }
}

/** Replaces the page's table and its remedies. */
export function writeCells(page: string, cells: Cells): string {
  const notes: string[] = []
  const format = (task: Task, setup: SetupName) => {
    const cell = cells(task, setup)
    const note = task.remedies?.[setup]?.text
    if (cell === 'works' || note === undefined) return cell
    if (!notes.includes(note)) notes.push(note)
    return `**${cell}** (${notes.indexOf(note) + 1})`
  }
  const lines = [
    `| task | ${SETUP_NAMES.map((setup) => SETUPS[setup].title).join(' | ')} |`,
    `|---|${'---|'.repeat(SETUP_NAMES.length)}`,
    ...TASKS.map((task) => `| ${task.title} | ${SETUP_NAMES.map((setup) => format(task, setup)).join(' | ')} |`),
    '',
    ...notes.map((note, index) => `${index + 1}. ${note}`),
  ]
  return page.replace(GENERATED, () => `\n${lines.join('\n')}\n\n`)
}

/** Names the client or the token only where it changes the verdict. */
export function summarize(results: readonly (User & { verdict: Verdict })[]): string {
  const differ = (trait: (user: User) => unknown) =>
    results.some((a) => results.some((b) => trait(a) === trait(b) && a.verdict !== b.verdict))
  const byClient = differ(({ hasToken }) => hasToken)
  const byToken = differ(({ client }) => client)
  const texts = results
    .filter(({ verdict }) => verdict !== 'works')
    .map(({ verdict, client, hasToken }) =>
      [verdict, byClient && `with ${client.product}`, byToken && `${hasToken ? 'with' : 'without'} a token`]
        .filter(Boolean)
        .join(' '),
    )
  return [...new Set(texts)].join(', ') || 'works'
}
