/** A CLI configuration, and how Terraform and OpenTofu treat it. */
export interface CliConfigTestCase {
  readonly name: string
  readonly text: string
  /**
   * `accepts`: prints no error. `stops`: prints no error, but does not read the rest. `complains`: skips part of the
   * file. `ignores`: discards the whole file.
   */
  readonly client: 'accepts' | 'stops' | 'complains' | 'ignores'
  /** The line of the error. Clients do not report it for JSON. */
  readonly line?: number
}

const URL = 'url = "https://localhost:9/providers/"'
const NETWORK_MIRROR = `network_mirror { ${URL} }`
const inJson = (value: unknown) => JSON.stringify(value, null, 2)
const jsonMirror = { url: 'https://localhost:9/providers/' }

/** Files as people, editors and scripts write them. */
export const CLI_CONFIG_TEST_CASES: readonly CliConfigTestCase[] = [
  {
    name: 'on several lines',
    text: `provider_installation {\n  network_mirror {\n    ${URL}\n  }\n}\n`,
    client: 'accepts',
  },
  {
    name: 'with Windows line endings',
    text: `provider_installation {\r\n  network_mirror {\r\n    ${URL}\r\n  }\r\n}\r\n`,
    client: 'accepts',
  },
  {
    name: 'on one line',
    text: `provider_installation { ${NETWORK_MIRROR} direct { exclude = ["*/*/*"] } }`,
    client: 'accepts',
  },
  {
    name: 'with two arguments on a line',
    text: `provider_installation { network_mirror { ${URL} include = ["*/*/*"] } }`,
    client: 'accepts',
  },
  {
    name: 'with commas between arguments',
    text: `provider_installation { network_mirror { ${URL}, include = ["*/*/*",], } }`,
    client: 'accepts',
  },
  {
    name: 'with comments of all kinds',
    text: `# a\n// b\n/* c\n */ provider_installation { ${NETWORK_MIRROR} } // d`,
    client: 'accepts',
  },
  { name: 'with a quoted name', text: `"provider_installation" { ${NETWORK_MIRROR} }`, client: 'accepts' },
  {
    name: 'with the brace on the next line',
    text: `provider_installation\n{\n  ${NETWORK_MIRROR}\n}\n`,
    client: 'accepts',
  },
  {
    name: 'with an unknown argument',
    text: `colour = "red"\nprovider_installation { ${NETWORK_MIRROR} }`,
    client: 'accepts',
  },
  {
    name: 'with a heredoc',
    text: `provider_installation { ${NETWORK_MIRROR} }\nnote = <<END\nanything { "\nEND\n`,
    client: 'accepts',
  },
  {
    name: 'with services as a block',
    text: 'host "registry.terraform.io" {\n  services {\n    "modules.v1" = "https://localhost:9/v1/modules/registry.terraform.io/"\n    "providers.v1" = "https://localhost:9/v1/providers/registry.terraform.io/"\n  }\n}\n',
    client: 'accepts',
  },
  {
    name: 'in JSON, with methods in lists',
    text: inJson({ provider_installation: { network_mirror: [jsonMirror], direct: [{ exclude: ['*/*/*'] }] } }),
    client: 'accepts',
  },
  {
    name: 'in JSON, as a list of blocks',
    text: inJson({ provider_installation: [{ network_mirror: [jsonMirror] }] }),
    client: 'accepts',
  },
  {
    name: 'in JSON, with a comma at the end',
    text: `{ "provider_installation": { "network_mirror": [${JSON.stringify(jsonMirror)}] }, }`,
    client: 'accepts',
  },

  {
    name: 'without quotes',
    text: 'provider_installation {\n  network_mirror {\n    url = https://localhost:9/providers/\n  }\n}\n',
    client: 'ignores',
    line: 3,
  },
  {
    name: 'with typographic quotes',
    text: 'provider_installation {\n  network_mirror {\n    url = “https://localhost:9/providers/”\n  }\n}\n',
    client: 'ignores',
    line: 3,
  },
  {
    name: 'with single quotes',
    text: "provider_installation {\n  network_mirror {\n    url = 'https://localhost:9/providers/'\n  }\n}\n",
    client: 'ignores',
    line: 3,
  },
  {
    name: 'with a missing quote',
    text: 'provider_installation {\n  network_mirror {\n    url = "https://localhost:9/providers/\n  }\n}\n',
    client: 'ignores',
    line: 3,
  },
  {
    name: 'with a missing brace',
    text: `provider_installation {\n  network_mirror {\n    ${URL}\n}\n`,
    client: 'ignores',
    line: 5,
  },
  {
    name: 'with an extra brace',
    text: `provider_installation {\n  ${NETWORK_MIRROR}\n}\n}\n`,
    client: 'ignores',
    line: 4,
  },
  {
    name: 'with a comment that does not end',
    text: `provider_installation { ${NETWORK_MIRROR} }\n/* and\n`,
    client: 'ignores',
    line: 3,
  },
  {
    name: 'with a byte order mark',
    text: `\ufeffprovider_installation { ${NETWORK_MIRROR} }\n`,
    client: 'ignores',
    line: 1,
  },
  { name: 'with a colon as in YAML', text: 'provider_installation:\n  network_mirror:\n', client: 'ignores', line: 1 },
  {
    name: 'with an unescaped Windows path',
    text: `provider_installation { ${NETWORK_MIRROR} }\nplugin_cache_dir = "C:\\Users\\me"\n`,
    client: 'ignores',
    line: 2,
  },
  {
    name: 'with a list in place of a directory',
    text: `provider_installation { ${NETWORK_MIRROR} }\nplugin_cache_dir = ["/tmp"]\n`,
    client: 'ignores',
    line: 2,
  },
  {
    name: 'in JSON, with a missing comma',
    text: `{\n  "disable_checkpoint": true\n  "provider_installation": { "network_mirror": [] }\n}`,
    client: 'stops',
    line: 3,
  },

  {
    name: 'with an unknown method',
    text: `provider_installation {\n  ${NETWORK_MIRROR}\n  mirror {}\n}\n`,
    client: 'complains',
    line: 3,
  },
  {
    name: 'with = before a block',
    text: `provider_installation = {\n  ${NETWORK_MIRROR}\n}\n`,
    client: 'complains',
    line: 1,
  },
  {
    name: 'with = before a method',
    text: `provider_installation {\n  network_mirror = {\n    ${URL}\n  }\n}\n`,
    client: 'complains',
    line: 2,
  },
  { name: 'without a url', text: 'provider_installation {\n  network_mirror {}\n}\n', client: 'complains', line: 2 },
  {
    name: 'with a string in place of a list',
    text: `provider_installation {\n  network_mirror {\n    ${URL}\n    include = "*/*/*"\n  }\n}\n`,
    client: 'complains',
    line: 4,
  },
  {
    name: 'with dev_overrides after another method',
    text: `provider_installation {\n  ${NETWORK_MIRROR}\n  dev_overrides {}\n}\n`,
    client: 'complains',
    line: 3,
  },
  {
    name: 'with an invalid provider in dev_overrides',
    text: 'provider_installation {\n  dev_overrides {\n    "acme/my_widget" = "/tmp"\n  }\n}\n',
    client: 'complains',
    line: 3,
  },
  {
    name: 'with two provider_installation blocks',
    text: `provider_installation { ${NETWORK_MIRROR} }\nprovider_installation {}\n`,
    client: 'complains',
    line: 2,
  },
  {
    name: 'with a pattern of one part',
    text: `provider_installation { network_mirror { ${URL} include = ["aws"] } }`,
    client: 'complains',
    line: 1,
  },
  {
    name: 'with a name after a * in a pattern',
    text: `provider_installation { network_mirror { ${URL} include = ["*/*/aws"] } }`,
    client: 'complains',
    line: 1,
  },
  {
    name: 'with an invalid host name',
    text: `provider_installation { ${NETWORK_MIRROR} }\nhost "my_registry" {\n  services = {}\n}\n`,
    client: 'complains',
    line: 2,
  },
  {
    name: 'in JSON, with a method as a plain object',
    text: inJson({ provider_installation: { network_mirror: jsonMirror } }),
    client: 'complains',
    line: 3,
  },
]
