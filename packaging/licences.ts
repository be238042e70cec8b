import { existsSync, readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { PROJECT_ROOT } from './bundle.ts'
import { getLockedNpmPackage, getNpmPackageName } from './lock-file.ts'

const LICENSE_FILE = /^(licen[cs]e|copying|notice|authors)\b/i

/**
 * Concatenates the license texts of packages, given as directories such as `node_modules/zod`.
 * @throws Error if a package has no license text, because we must not distribute it
 */
export function collectLicenseTexts(packages: readonly string[]): string {
  return packages
    .map((directory) => {
      const { version, license } = getLockedNpmPackage(directory)
      const texts = findLicenseFiles(directory).map((file) => readFileSync(file, 'utf8').trim())
      return `${'='.repeat(80)}\n${getNpmPackageName(directory)} ${version} (${license})\n\n${texts.join('\n\n')}\n\n`
    })
    .join('')
}

function findLicenseFiles(directory: string): string[] {
  const names = readdirSync(join(PROJECT_ROOT, directory)).filter((name) => LICENSE_FILE.test(name))
  if (names.length > 0) return names.sort().map((name) => join(PROJECT_ROOT, directory, name))
  const ours = `packaging/files/${getNpmPackageName(directory).replace('/', '+')}.licence.txt`
  if (existsSync(join(PROJECT_ROOT, ours))) return [join(PROJECT_ROOT, ours)]
  throw new Error(`${directory} has no licence text; find out which licence applies and write ${ours}`)
}
