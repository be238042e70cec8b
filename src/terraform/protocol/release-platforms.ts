import { formatPlatform } from './platform.ts'
import { PROVIDER_ZIP_NAME_TEMPLATE, parseReleaseFileName } from './release-files.ts'

/** Clients are Go programs, and request the `GOOS` and `GOARCH` that they were built for. */
const SYSTEMS = 'aix android darwin dragonfly freebsd illumos linux netbsd openbsd plan9 solaris windows'.split(' ')
const ARCHITECTURES = '386 amd64 arm arm64 loong64 mips mips64 mips64le mipsle ppc64 ppc64le riscv64 s390x'.split(' ')
/** Go's names for what other tools and GoReleaser's templates write. */
const ALIASES: readonly (readonly [RegExp, string])[] = [
  [/x86[_-]64|x64|amd64_?v\d/g, 'amd64'],
  [/aarch64|armv8/g, 'arm64'],
  [/i[36]86|x86/g, '386'],
  [/armv[5-7]|armhf/g, 'arm'],
  [/(?<![a-z])(?:macos|osx|mac)(?![a-z])/g, 'darwin'],
]
const ARCHIVE = /\.(?:zip|tar|tgz|txz|tzst|tbz2?|gz|xz|zst|bz2|7z)$/i

/**
 * Finds platforms of a provider that clients would miss: packages under a name that no client requests, and archives
 * that are not packages. Returns sentences with their remedy.
 * @param packages the file names of what is published
 * @param others the paths of other files of the same build
 */
export function findReleasePlatformProblems(packages: readonly string[], others: readonly string[]): string[] {
  const problems: string[] = []
  const published = new Set<string>()
  for (const name of packages) {
    const platform = parseReleaseFileName(name)?.platform
    if (platform === undefined) continue
    published.add(formatPlatform(platform))
    if (SYSTEMS.includes(platform.os) && ARCHITECTURES.includes(platform.arch)) continue
    const remedy = `Use Go's names, such as ${guessPlatform(name) ?? 'darwin_amd64 and darwin_arm64'}.`
    problems.push(`${name} is for ${formatPlatform(platform)}, which no client requests. ${remedy}`)
  }
  for (const path of others.filter((each) => ARCHIVE.test(each))) {
    const platform = guessPlatform(path)
    if (platform === undefined || published.has(platform)) continue
    const name = PROVIDER_ZIP_NAME_TEMPLATE.replace('OS_ARCH', platform)
    const remedy = `Pass a zip named ${name} (in GoReleaser, set archives.formats and archives.name_template).`
    problems.push(`${path} would be skipped, so ${platform} would have no package. ${remedy}`)
  }
  return problems
}

function guessPlatform(path: string): string | undefined {
  const words = ALIASES.reduce((text, [alias, name]) => text.replace(alias, name), path.toLowerCase()).split(/[\W_]/)
  const os = words.findLast((word) => SYSTEMS.includes(word))
  const arch = words.findLast((word) => ARCHITECTURES.includes(word))
  return os && arch && formatPlatform({ os, arch })
}
