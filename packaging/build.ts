import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { PROJECT, writeBundle } from './bundle.ts'
import { collectLicences } from './licences.ts'

/** `npm run build`: writes the program to `dist`, as npm installs and packs it, with the third-party licenses. */
const directory = join(PROJECT, 'dist')
const { packages } = await writeBundle(directory)
await writeFile(join(directory, 'THIRD-PARTY-LICENSES.txt'), collectLicences(packages))
