import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { describe, expect, it } from 'vitest'
import { createWorkspace, terraformAvailable } from '../../fixtures/terraform-cli.ts'
import { scanRequirements } from './scan-fixture.ts'

/** The start of an interpolation, which the linter rejects in a plain string. */
const T = ['$', '{'].join('')

/** Constructs from real configurations that a parser may get wrong. */
const TEXTS: Readonly<Record<string, string>> = {
  'heredocs with templates and quotes': `locals {\n  a = <<EOT\nhello ${T}var.x} "quoted" %{ if true }yes%{ endif }\n  {{ }}\nEOT\n  b = <<-END\n    x\n    END\n}\n`,
  'a heredoc of JSON': `resource "a_b" "c" {\n  policy = <<POLICY\n{\n  "Version": "2012", "R": "${T}aws.x.arn}/*"\n}\nPOLICY\n}\n`,
  'an empty heredoc': 'locals {\n  a = <<EOT\nEOT\n}\n',
  'a heredoc in a call': 'locals {\n  a = f(<<EOT\nx\nEOT\n  , 1)\n}\n',
  'heredocs in a list': 'locals {\n  a = [<<EOT\nx\nEOT\n  , <<B\ny\nB\n  ]\n}\n',
  'for expressions': `locals {\n  a = [for k, v in var.m : "${T}k}=${T}v}" if v != null]\n  b = { for k in var.l : k => k... }\n}\n`,
  'splats and indexes':
    'locals {\n  a = aws_x.y[*].id\n  b = aws_x.y.*.id\n  c = aws_x.y.0.id\n  d = a[0].b["c"].d\n}\n',
  'conditions over lines':
    'locals {\n  a = (\n    var.x\n    ? 1\n    : 2\n  )\n  b = !var.x && var.y || var.z == 1 ? "a" : "b"\n}\n',
  'functions of providers, spread arguments':
    'locals {\n  a = provider::aws::arn_parse("x")\n  b = merge([for x in y : x]...)\n  c = f(\n    1,\n    2,\n  )\n}\n',
  'comments everywhere':
    '# a\n/* b */ locals { # c\n  a = 1 // d\n  b = [ # e\n    1, # f\n    # g\n    2 /* h */,\n  ] # i\n' +
    '  c = { # j\n    # k\n    x = 1 # l\n  }\n}\n// end',
  'quotes in templates in quotes': `locals {\n  a = "${T}lookup(var.x, "k", "d")}-${T}"${T}var.y}"}"\n  b = "a\\"b${T}replace(var.x, "\\"", "")}"\n}\n`,
  'escapes, lone dollars and percents': `locals {\n  a = "$${T}x} %%{y} $x % $ \\\\ \\n"\n  b = "$"\n  c = "a$"\n  d = "%"\n  e = "100%"\n}\n`,
  'objects of all kinds': `locals {\n  a = { "x" : 1, y = 2, (var.z) = 3, "a-${T}b}" = 4 }\n  b = {\n    x = 1,\n    y = 2\n  }\n  c = {}\n  d = []\n}\n`,
  'non-ASCII names and strings': 'locals {\n  größe = "日本"\n  a-b = 1\n  _x = 2\n}\n',
  CRLF: 'locals {\r\n  a = 1\r\n  b = <<EOT\r\nx\r\nEOT\r\n}\r\n',
  'blocks on one line': 'variable "a" {}\nvariable "b" { default = 1 }\noutput "c" { value = [1, 2] }\nlocals {}\n',
  'labels without quotes': 'resource aws_x y {\n}\nvariable x {\n  type = string\n}\n',
  'dynamic blocks':
    'resource "a_b" "c" {\n  dynamic "x" {\n    for_each = var.y\n    content {\n      z = x.value["q"]\n    }\n  }\n}\n',
  'template directives': `locals {\n  a = "%{ for x in var.l ~}${T}x}%{ endfor ~}"\n  b = "%{ if var.a }x%{ else }y%{ endif }"\n}\n`,
  types: 'variable "x" {\n  type = object({\n    a = optional(list(string), ["x"])\n    b = map(any)\n  })\n}\n',
  'operators over lines': 'locals {\n  a = [\n    1 +\n    2,\n    true &&\n    false\n  ]\n  b = (1\n    + 2)\n}\n',
  'no newline at the end': 'locals {\n  a = 1\n}',
  tabs: 'locals\t{\n\ta\t=\t1\n}\n',
  'trimmed templates': `locals {\n  a = "${T}~ var.x ~}"\n}\n`,
  'indexes of calls and literals':
    'locals {\n  a = f(x)[0].y\n  b = [1,2][0]\n  c = {a=1}.a\n  d = (x).y\n  e = "a"[0]\n}\n',
  settings: 'terraform {\n  required_version = ">= 1.0"\n  backend "s3" {\n    bucket = "x"\n  }\n  cloud {\n  }\n}\n',
  'an object in a condition': 'locals {\n  x = var.a == "" ? null : {\n    b = 1\n  }\n}\n',
  'a call over lines':
    'locals {\n  x = templatefile("a", {\n    b = 1\n    c = [for i in y : {\n      d = i\n    }]\n  })\n}\n',
  'an indented heredoc end marker': 'locals {\n  a = <<EOT\nx\n    EOT\n}\n',
  'a heredoc with lone dollars': `locals {\n  a = <<EOT\n$${T}x} $ % \\n "\n$\nEOT\n}\n`,
  numbers: 'locals {\n  a = [1.5E-3, 1e3, 1.e+2, 007, -1, - -2, 5 % 2]\n  b = x.0.y.1\n  c = f(1...)\n}\n',
  'keywords as names':
    'locals {\n  for = 1\n  if = { in = 1, for = 2, null = 3 }\n  true = a.for.if\n  format = [format, for_each]\n}\n',
  'comments inside expressions': `locals {\n  a = "${T} /* " */ x # }\n}"\n  b = a /* x */ . /* y */ b\n  c = {\n    # d\n    for k in l : # e\n    k => 1\n  }\n}\n`,
  'a heredoc inside an interpolation': `locals {\n  a = <<A-1\n${T}f(<<B\nA-1\nB\n)}A-1\nA-1x\n\\q\nA-1\n}\n`,
  'nested directives': `locals {\n  a = <<-E\n  %{~ for k, v in m ~}\n  %{if v}${T}k}%{else}%%{x}%{endif}\n  %{~ endfor ~}\n  E\n}\n`,
  'traversals over lines':
    'locals {\n  a = (b\n    .c\n    [0]\n    [ * ]\n  )\n  d = e ? f : g ? h : i\n  j = { k: l ? 1 : 2 }\n}\n',
  'a byte order mark and escapes beyond 16 bits': '\ufefflocals {\n  a = "\\U0001F600"\n}\n',
  'a script': `locals {\n  user_data = <<-EOF\n    #!/bin/bash\n    echo "$(date)" > ${T}var.f}\n    for i in {1..3}; do echo $i; done\n  EOF\n}\n`,
}

describe('the HCL parser', () => {
  it.each(Object.keys(TEXTS))('parses HCL with %s, and the block after it', async (name) => {
    const text = `${TEXTS[name] ?? ''}\nprovider "last" {}\n`
    const { providers, problems } = await scanRequirements({ 'main.tf': text })
    expect(problems).toEqual([])
    expect(providers.map(({ source }) => source.type)).toContain('last')
  })

  it.skipIf(terraformAvailable() === undefined)(
    'the real terraform accepts all of the valid syntax samples',
    async () => {
      await using terraform = await createWorkspace({ providers: {}, cliConfig: '' })
      const texts = Object.values(TEXTS)
      for (const [index, text] of texts.entries()) await writeFile(join(terraform.dir, `${index}.tf`), text)
      const run = await terraform.run(['fmt', '-list=false'])
      expect(run.code, run.output).toBe(0)
    },
  )
})

/** Common mistakes, and the line at which clients stop parsing. */
const SYNTAX_ERRORS: Readonly<Record<string, readonly [line: number, text: string]>> = {
  'a quoted name': [
    6,
    'terraform {\n  required_providers {\n    a = {\n      source = "acme/a"\n    }\n    "b" = {\n      source = "acme/b"\n    }\n  }\n}\n',
  ],
  'a text without quotes': [4, 'locals {\n  a = {\n    source = acme/a\n    version = ~> 5.0\n  }\n}\n'],
  'typographic quotes': [3, 'locals {\n  a = 1\n  b = “c”\n}\n'],
  'a missing quote': [2, 'locals {\n  a = "b\n  c = "d"\n}\n'],
  'a semicolon': [3, 'locals {\n  a = 1\n  b = 2;\n}\n'],
  'a missing comma': [4, 'locals {\n  a = [\n    "b"\n    "c"\n  ]\n}\n'],
  'a missing value': [3, 'locals {\n  a = 1\n  b =\n  c = 2\n}\n'],
  'an extra closing brace': [5, 'module "a" {\n  source = "./a"\n}\n\n}\nmodule "b" {\n  source = "./b"\n}\n'],
  'an open parenthesis in the second block': [
    7,
    'module "a" {\n  source = "./a"\n}\n\nmodule "b" {\n  x = f(\n}\n\nmodule "c" {\n  source = "./c"\n}\n',
  ],
  'a merge conflict': [
    3,
    'module "a" {\n  source = "./a"\n<<<<<<< HEAD\n  version = "1"\n=======\n  version = "2"\n>>>>>>> b\n}\n',
  ],
}

describe('HCL syntax errors', () => {
  it.each(Object.entries(SYNTAX_ERRORS))(
    'a syntax error is reported on the right line for %s',
    async (_, [line, text]) => {
      const { problems } = await scanRequirements({ 'main.tf': text })
      expect(problems).toMatchObject([{ file: 'main.tf', line, kind: 'syntax' }])
    },
  )

  it.skipIf(terraformAvailable() === undefined)(
    'the real terraform reports the syntax errors on the same lines',
    async () => {
      await using terraform = await createWorkspace({ providers: {}, cliConfig: '' })
      const names = Object.keys(SYNTAX_ERRORS)
      for (const [index, [, text]] of Object.values(SYNTAX_ERRORS).entries()) {
        await writeFile(join(terraform.dir, `${index}.tf`), text)
      }
      const { output } = await terraform.run(['fmt', '-list=false'])
      for (const [index, name] of names.entries()) {
        const [, line] = new RegExp(`on ${index}\\.tf line (\\d+)`).exec(output) ?? []
        expect(Number(line), name).toBe(SYNTAX_ERRORS[name]?.[0])
      }
    },
  )
})
