import { parseArgs } from 'node:util'

export interface DemoOptions {
  readonly help: boolean
  readonly keep: boolean
  readonly plain: boolean
  readonly serve: boolean
  /** File for a picture of the output. */
  readonly svg: string | undefined
}

export const DEMO_HELP = `Usage: npm run demo -- [--keep] [--plain] [--svg FILE]
       npm run demo -- --serve

Starts an origin registry and a mirror on this machine, installs providers through the mirror with terraform (or tofu;
without them it asks the mirror itself), lets the origin falsify a version, ends the origin, and installs again.
Takes some seconds, uses free ports, and touches nothing outside a temporary folder.

  --keep      keep that folder (configurations and the mirror's data), and print its path
  --plain     no colours and no pictures
  --svg FILE  also draw the output into FILE
  --serve     instead, run the mirror of a made-up company, to look at its catalog and console in a browser
  --help      this text

Exit code: 0 all promises kept; 1 one was broken, or the demo failed; 2 wrong use; 130 interrupted.
`

/** @throws TypeError if the arguments are invalid */
export function parseDemoOptions(args: readonly string[]): DemoOptions {
  const { values } = parseArgs({
    args: [...args],
    options: {
      help: { type: 'boolean', default: false },
      keep: { type: 'boolean', default: false },
      plain: { type: 'boolean', default: false },
      serve: { type: 'boolean', default: false },
      svg: { type: 'string' },
    },
  })
  return { ...values, svg: values.svg }
}
