import { once } from 'node:events'
import { join } from 'node:path'
import { simulateIncidents, startShowcaseMirror } from './showcase.ts'

/** Runs a populated mirror until the signal aborts, then removes it. */
export async function serveShowcase(write: (text: string) => void, signal: AbortSignal): Promise<void> {
  write(`Filling the mirror of a made-up company with a month of traffic. All files, signing keys and callers are invented,
and nothing is downloaded from the network. This takes about a minute and 1.2 GB of temporary space…
`)
  await using showcase = await startShowcaseMirror('full', signal, (step) => write(`  ${step}…\n`))
  await simulateIncidents(showcase)
  const { mirror, tokens } = showcase
  if (signal.aborted) return
  write(`
  Catalog:  ${mirror.url}browse/providers
  Console:  ${mirror.adminUrl}console/
  Token:    ${tokens.write}   (read-only: ${tokens.read})

Your browser will warn about the mirror's own CA: ${join(mirror.dataDir, 'trust', 'ca.pem')}
In the catalog, hashicorp/aws 6.22.0 waits for its minimum age. The console shows how to release it early.
To see a job, warm hashicorp/dns there.
Press Ctrl-C to stop and remove everything.
`)
  await once(signal, 'abort')
}
