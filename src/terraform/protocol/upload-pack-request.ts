/** A checkout requests one commit or ref. A longer list is a clone, which requests branches and tags. */
const MAX_NAMED = 8
/** Requests list their `want` lines first, before the `have` lines. */
const HEAD_BYTES = 4_096

/** Checks the body of a `git-upload-pack` request. In every protocol version, only pack requests contain `want`. */
export function requestsPackfile(body: Uint8Array): boolean {
  return toBuffer(body).includes('want ')
}

/** The commits that a request names by id. Empty for a clone of many branches and tags. */
export function findRequestedCommits(body: Uint8Array): string[] {
  return findNamed(body, /want ([0-9a-f]{64}(?=\s)|[0-9a-f]{40})/g)
}

/** The pull request refs that a request looks up, on GitHub, GitLab, Azure DevOps, Bitbucket, Gitea or Gerrit. */
export function findRequestedPullRequestRefs(body: Uint8Array): string[] {
  return findNamed(body, /ref-prefix (refs\/(?:pull|pull-requests|merge-requests|changes\/\d+)\/\d+\/\w+)\n/g)
}

function findNamed(body: Uint8Array, pattern: RegExp): string[] {
  const head = toBuffer(body).toString('latin1', 0, HEAD_BYTES)
  const names = new Set(Array.from(head.matchAll(pattern), ([, name = '']) => name))
  return names.size > MAX_NAMED ? [] : [...names]
}

function toBuffer({ buffer, byteOffset, byteLength }: Uint8Array): Buffer {
  return Buffer.from(buffer, byteOffset, byteLength)
}
