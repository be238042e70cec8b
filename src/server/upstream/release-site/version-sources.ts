import { isJsonObject, parseJsonObject } from '../../../base/json.ts'
import {
  FIRST_SIGNED_TERRAGRUNT,
  MIRRORED_PROGRAMS,
  type ProgramName,
  parseExactProgramVersion,
  parseVersionsFromHtmlLinks,
} from '../../../terraform/protocol/programs.ts'
import { compareVersions, type Version } from '../../../terraform/protocol/versions/version.ts'

/** The URL that lists the versions of a program, and how to parse its response. */
export interface ProgramVersionListSource {
  readonly url: string
  readonly isGit?: true
  readonly parse: (text: string) => Version[]
}

/** GitHub's API is avoided, because its rate limit is shared by everyone behind the same address. */
export const PROGRAM_VERSION_LIST_SOURCES: Readonly<Record<ProgramName, ProgramVersionListSource>> = {
  terraform: { url: `https://${MIRRORED_PROGRAMS.terraform.site}`, parse: parseVersionsFromHtmlLinks },
  tofu: {
    url: 'https://get.opentofu.org/tofu/api.json',
    parse(text) {
      const { versions } = parseJsonObject(text) ?? {}
      const entries = Array.isArray(versions) ? versions.filter(isJsonObject) : []
      return entries.flatMap(({ id }) => parseExactProgramVersion(String(id)) ?? [])
    },
  },
  // The tags, as git's HTTP protocol advertises them.
  terragrunt: {
    url: 'https://github.com/gruntwork-io/terragrunt.git/info/refs?service=git-upload-pack',
    isGit: true,
    parse: (text) =>
      Array.from(text.matchAll(/ refs\/tags\/(v[\w.-]+)$/gm), ([, tag = '']) => tag)
        .flatMap((tag) => parseExactProgramVersion(tag) ?? [])
        .filter((version) => compareVersions(version, FIRST_SIGNED_TERRAGRUNT) >= 0),
  },
}
