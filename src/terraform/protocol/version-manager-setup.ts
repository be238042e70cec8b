import { MIRRORED_PROGRAMS, PROGRAM_RELEASES_PATH } from './programs.ts'

/** The value of `TFENV_REMOTE` for a mirror. `baseUrl` ends with `/`. */
export function tfenvRemoteUrl(baseUrl: string): string {
  return `${baseUrl}${PROGRAM_RELEASES_PATH}${MIRRORED_PROGRAMS.terraform.address.hostname}`
}

/**
 * A shell script that points version managers at a mirror. It has no credentials, because these tools print their URLs.
 */
export function formatVersionManagerSetup(baseUrl: string, programs: readonly string[]): string {
  const base = baseUrl.replaceAll("'", '%27')
  const releases = `${base}${PROGRAM_RELEASES_PATH}`
  const remote = tfenvRemoteUrl(base)
  const lines: Record<string, readonly string[]> = {
    terraform: [
      '# Terraform with tfenv or tenv',
      `export TFENV_REMOTE='${remote}'`,
      `export TFENV_HASHICORP_PGP_KEY='${releases}${MIRRORED_PROGRAMS.terraform.keyPath}'`,
      '# Terraform with mise',
      `export MISE_URL_REPLACEMENTS='{"https://releases.hashicorp.com/": "${remote}/"}'`,
      `# tfswitch --mirror ${remote}/terraform --mirror-download ${remote}/terraform`,
      `# atlantis server --tf-download-url ${remote}`,
    ],
    tofu: [
      '# OpenTofu with tenv',
      `export TOFUENV_REMOTE='${releases}github.com'`,
      `export TOFUENV_OPENTOFU_PGP_KEY='${releases}${MIRRORED_PROGRAMS.tofu.keyPath}'`,
    ],
    terragrunt: ['# Terragrunt with tenv', `export TG_REMOTE='${releases}github.com'`],
  }
  return `${programs.flatMap((name) => lines[name] ?? []).join('\n')}\n`
}
