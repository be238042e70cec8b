/** Older versions ignore `GIT_CONFIG_COUNT`, which carries the settings of the sandbox and those of CI jobs. */
const MIN_VERSION = { major: 2, minor: 31 }

/** Checks the output of `git --version`. Returns the reason if that git cannot be used. */
export function findGitVersionProblem(output: string): string | undefined {
  const needed = `${MIN_VERSION.major}.${MIN_VERSION.minor} or newer is required`
  const [, major, minor] = /^git version (\d+)\.(\d+)/m.exec(output) ?? []
  if (major === undefined) return `git does not report its version, and ${needed}`
  const isSupported = (Number(major) - MIN_VERSION.major || Number(minor) - MIN_VERSION.minor) >= 0
  return isSupported ? undefined : `git ${major}.${minor} is installed, but ${needed}`
}
