import { findPackageJSON } from 'node:module'
import { dirname } from 'node:path'

/**
 * Packages that stay outside the bundle. OpenPGP.js is under the LGPL, so users must be able to replace it with another
 * version. It loads eckey-utils (secp256k1 and brainpool curves) in a way that no bundler detects.
 */
export const UNBUNDLED_PACKAGES = ['openpgp', 'eckey-utils'] as const

/** The files of these packages that are shipped, as patterns: what Node.js loads, and what the license requires. */
export const UNBUNDLED_PACKAGE_FILES = [
  'package.json',
  'index.js',
  'dist/node/openpgp.mjs',
  '{LICEN[CS]E,README,readme}*',
]

/**
 * The directory in which such a package is installed.
 * @throws Error if it is missing
 */
export function findUnbundledNpmPackageDirectory(name: (typeof UNBUNDLED_PACKAGES)[number]): string {
  return dirname(findPackageJSON(name, import.meta.url) ?? '')
}
