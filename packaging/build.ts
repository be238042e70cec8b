import { chmod, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { PROJECT_ROOT, writeProgramBundle } from './bundle.ts'
import { collectLicenseTexts } from './licences.ts'

/** `npm run build`: writes the program to `dist`, as npm installs and packs it, with the third-party licenses. */
const directory = join(PROJECT_ROOT, 'dist')
const { packages } = await writeProgramBundle(directory)
await chmod(join(directory, 'terramirror.js'), 0o755)
await writeFile(join(directory, 'THIRD-PARTY-LICENSES.txt'), collectLicenseTexts(packages))
