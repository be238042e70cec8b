/** Older versions ignore `GIT_CONFIG_COUNT`, which carries the settings of the sandbox and those of CI jobs. */
const OLDEST = { major: 2, minor: 31 }

/** Why the git that printed this for `git --version` cannot be used; undefined if it can. */
export function findGitVersionProblem(output: string): string | undefined {
  const needed = `${OLDEST.major}.${OLDEST.minor} or newer is required`
  const [, major, minor] = /^git version (\d+)\.(\d+)/m.exec(output) ?? []
  if (major === undefined) return `git does not report its version, and ${needed}`
  const isSupported = (Number(major) - OLDEST.major || Number(minor) - OLDEST.minor) >= 0
  return isSupported ? undefined : `git ${major}.${minor} is installed, but ${needed}`
}
