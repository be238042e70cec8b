/** Credentials anywhere, and at the top, the files with which someone runs the module locally. */
const SECRET = new RegExp(
  [
    /(?:^|\/)(?:\.env(?:\.(?!example|sample|template)[^/]+)?|\.envrc|\.netrc|\.npmrc|\.git-credentials|gha-creds-[^/]*\.json)$/,
    /(?:^|\/)(?:\.terraformrc|\.tofurc|terraform\.rc|credentials\.tfrc\.json|crash\.log)$/,
    /(?:^|\/)(?:tfplan(?:\.(?:json|out|binary))?|plan\.out|[^/]*\.tfplan)$/,
    /(?:^|\/)(?:\.(?:aws|ssh|hg)\/|[^/]*\.tfstate[~-][^/]*(?<!\.tf|\.tofu)$|[^/]*\.tfvars(?:~|\.bak|\.swp)$)/,
    /^(?:[^/]*\.tfvars|override\.(?:tf|tofu))(?:\.json)?$/,
  ]
    .map(({ source }) => source)
    .join('|'),
)

/** Whether a path, relative to the top of a module, suggests credentials or local settings. */
export function mayHoldSecrets(path: string): boolean {
  return SECRET.test(path)
}
