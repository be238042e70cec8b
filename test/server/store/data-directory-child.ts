/**
 * A process that opens a data directory, for tests that kill it. Its arguments are `DIRECTORY hold|write`. Prints
 * `open` once it has the directory. On failure, it prints the error's code and message, and exits with 1.
 */
import { createHash, randomBytes, randomInt } from 'node:crypto'
import { pino } from 'pino'
import { type DataDirectory, openDataDirectory } from '../../../src/server/store/disk/data-directory.ts'

async function writeForever(directory: DataDirectory): Promise<void> {
  for (let round = 0; ; round += 1) {
    await using incoming = await directory.blobs.create()
    for (let left = randomInt(4); left >= 0; left -= 1) await incoming.append(randomBytes(randomInt(700_000)))
    const { digest } = await incoming.commit()
    const evidence = randomBytes(3000)
    await directory.blobs.put(evidence)
    const document = { digest, evidence: createHash('sha256').update(evidence).digest('hex'), pad: 'x'.repeat(100_000) }
    await directory.records.put(['written', `record ${round % 7}`], document)
    await directory.metadata.set(`key ${round % 5}`, { pad: 'y'.repeat(50_000), end: true })
    if (round % 5 === 4) await directory.blobs.delete(digest)
  }
}

const [dataDir = '', mode] = process.argv.slice(2)
try {
  const directory = await openDataDirectory({ dataDir, log: pino({ level: 'silent' }) })
  console.log('open')
  if (mode === 'write') await writeForever(directory)
  else setInterval(() => undefined, 1000)
} catch (error) {
  console.log(error instanceof Error && 'code' in error ? `${error.code} ${error.message}` : error)
  process.exitCode = 1
}
