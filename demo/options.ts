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

Starts an origin registry and a mirror on this machine. It installs a provider through the mirror, sees a tampered
version rejected, warms a provider and a module, stops the origin, and installs both from a sidecar. The client is
terraform, tofu or, without them, the demo itself. It takes some seconds, uses free ports, and changes nothing outside a
temporary directory.

  --keep      keep that directory (configurations and cached data), and print its path
  --plain     no colors and no pictures
  --svg FILE  also draw the output into FILE
  --serve     instead, run the mirror of a made-up company, to look at its catalog and console in a browser
  --help      this text

Exit code: 0 all checks passed; 1 a check or the demo failed; 2 invalid usage; 130 interrupted.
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
