import { existsSync, globSync, readdirSync, readFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { describe, expect, it } from 'vitest'
import { type ErrorCode, type ErrorFieldsByCode, MirrorError } from '../src/base/errors.ts'
import { toErrorResponse } from '../src/server/http/responses/error-response.ts'
import { formatClientConfiguration } from '../src/terraform/protocol/client-configuration.ts'

const ROOT = fileURLToPath(new URL('..', import.meta.url))
const readme = readFileSync(join(ROOT, 'README.md'), 'utf8')
const docs = readdirSync(join(ROOT, 'docs'), { recursive: true, encoding: 'utf8' })
const pages = [
  'README.md',
  'CHANGELOG.md',
  'CONTRIBUTING.md',
  'SECURITY.md',
  ...docs.filter((name) => name.endsWith('.md')).map((name) => `docs/${name}`),
]
const errorPage = readFileSync(join(ROOT, 'docs', 'troubleshooting.md'), 'utf8')
const errors = readFileSync(join(ROOT, 'src/base/errors.ts'), 'utf8')

/** These errors end the process before it serves requests. */
const STARTUP_ERRORS = ['CONFIGURATION']

const union = errors.slice(errors.indexOf('interface ErrorFieldsByCode'), errors.indexOf('export type ErrorCode'))
const codes = [...union.matchAll(/^ {2}([A-Z_]+):/gm)].flatMap(([, code = '']) => code)

/** Status by code, as the tables in docs/troubleshooting.md have it. */
function documented(): Map<string, string> {
  const rows = errorPage.matchAll(/^\| ((?:`[A-Z_]+`[^|]*)+)\|/gm)
  const statuses = new Map<string, string>()
  for (const [, cell = ''] of rows) {
    // `A`, `B` (404): a status is for all codes before it.
    for (const [, names = '', status = ''] of cell.matchAll(/((?:`[A-Z_]+`,? ?)+)\(([^)]*)\)/g)) {
      for (const [, code = ''] of names.matchAll(/`([A-Z_]+)`/g)) statuses.set(code, status)
    }
  }
  return statuses
}

describe('docs/troubleshooting.md', () => {
  const statuses = documented()

  it.each(codes.filter((code) => !STARTUP_ERRORS.includes(code)))('lists %s with its real HTTP status', (code) => {
    const error = new MirrorError(code as ErrorCode, '', {} as ErrorFieldsByCode[ErrorCode])
    expect(statuses.get(code)).toMatch(new RegExp(`^${toErrorResponse(error, '').status}\\b`))
  })

  it('lists the status of an unexpected error', () => {
    const { status, body } = toErrorResponse(new Error('a bug'), '')
    expect(statuses.get(JSON.parse(body).code)).toBe(String(status))
  })

  it('lists only error codes that exist', () => {
    expect([...codes, 'UNEXPECTED']).toEqual(expect.arrayContaining([...statuses.keys()]))
  })
})

describe('the client configuration', () => {
  it('the README and example/mirror.tfrc have the block that client-config prints', () => {
    const baseUrl = 'https://localhost:8443/'
    const block = formatClientConfiguration({
      client: 'terraform',
      protocol: 'mirror',
      direct: false,
      baseUrl,
      origins: [],
    })
    expect(readFileSync(join(ROOT, 'example/mirror.tfrc'), 'utf8')).toBe(block)
    expect(readme).toContain(block)
  })

  it('the README has no placeholder path, shell conditional or exported variable', () => {
    expect(readme).not.toMatch(/\/path\/to|\$\{|\|\||^(?:if|\[|export) /m)
  })

  it('the URL of the network mirror ends with a slash in every page', () => {
    const text = pages.map((page) => readFileSync(join(ROOT, page), 'utf8')).join('\n')
    const urls = [...text.matchAll(/(?:\burl += "|-net-mirror=)(https:[^"\s`]+)/g)].flatMap(([, url = '']) => url)
    expect(urls.length).toBeGreaterThan(3)
    for (const url of urls) expect(url).toMatch(/\/providers\/$/)
  })
})

it('no shell block in the documentation has a comment, which zsh would pass as arguments', () => {
  const commented = pages.flatMap((page) => {
    const blocks = readFileSync(join(ROOT, page), 'utf8').match(/```(?:sh|console)\n.*?```/gs) ?? []
    const lines = blocks.flatMap((block) => block.split('\n'))
    return lines.filter((line) => /(?:^|\s)# /.test(line)).map((line) => `${page}: ${line}`)
  })
  expect(commented).toEqual([])
})

/** The anchors that GitHub generates for the headings of a page. */
function anchorsIn(path: string): string[] {
  return [...readFileSync(path, 'utf8').matchAll(/^#+ (.*)$/gm)].map(([, heading = '']) =>
    heading
      .toLowerCase()
      .replaceAll(/[^\p{L}\p{N} _-]/gu, '')
      .replaceAll(' ', '-'),
  )
}

describe('references in the documentation', () => {
  it('every relative link leads to an existing file and heading', () => {
    for (const page of pages) {
      const text = readFileSync(join(ROOT, page), 'utf8')
      for (const [, target = '', anchor] of text.matchAll(/\]\(([^)#\s]*)(?:#([^)]*))?\)/g)) {
        if (/^[a-z]+:/.test(target)) continue
        const path = target === '' ? join(ROOT, page) : join(ROOT, dirname(page), target)
        expect(existsSync(path), `${page} points to ${target}`).toBe(true)
        if (anchor !== undefined) expect(anchorsIn(path), `${page} points to ${target}#${anchor}`).toContain(anchor)
      }
    }
  })

  it('every page named in a message, comment or deployment file exists', () => {
    const files = globSync(['{src,deploy,packaging}/**/*.{ts,yaml,md}', 'config.example.yaml'], { cwd: ROOT })
    for (const file of files) {
      const text = readFileSync(join(ROOT, file), 'utf8')
      for (const [link, page = '', anchor] of text.matchAll(/(docs\/[\w/-]+\.md)(?:#([\w-]+))?/g)) {
        expect(pages, `${file} names ${link}`).toContain(page)
        if (anchor !== undefined) expect(anchorsIn(join(ROOT, page)), `${file} names ${link}`).toContain(anchor)
      }
    }
  })

  it('the table of contents links to every page of the manual', () => {
    const contents = readFileSync(join(ROOT, 'docs/README.md'), 'utf8')
    const listed = docs.filter((name) => /^[^/]+\.md$/.test(name) && name !== 'README.md')
    expect(listed.length).toBeGreaterThan(20)
    for (const page of listed) expect(contents, `docs/README.md lists ${page}`).toContain(`(${page})`)
  })

  it('no page for users sends its reader to the internals', () => {
    const forUsers = ['README.md', ...docs.filter((name) => /^[^/]+\.md$/.test(name)).map((name) => `docs/${name}`)]
    const linking = forUsers.filter((page) => readFileSync(join(ROOT, page), 'utf8').includes('internals/'))
    expect(linking).toEqual(['docs/README.md'])
  })

  it('design decisions are listed and numbered without gaps', () => {
    const decisions = readdirSync(join(ROOT, 'docs/internals/adr'))
      .filter((name) => name !== 'README.md')
      .sort()
    const list = readFileSync(join(ROOT, 'docs/internals/adr/README.md'), 'utf8')
    for (const [index, name] of decisions.entries()) {
      expect(name).toMatch(new RegExp(`^${String(index + 1).padStart(4, '0')}-[a-z0-9-]+\\.md$`))
      expect(list).toContain(`(${name})`)
      expect(readFileSync(join(ROOT, 'docs/internals/adr', name), 'utf8')).toMatch(new RegExp(`^# ${index + 1}\\. `))
    }
  })

  it('every path named in the pages for contributors exists', () => {
    const text = [
      'CONTRIBUTING.md',
      ...['architecture', 'testing', 'releasing'].map((name) => `docs/internals/${name}.md`),
    ]
      .map((page) => readFileSync(join(ROOT, page), 'utf8'))
      .join()
    const sources = readdirSync(join(ROOT, 'src'), { recursive: true, encoding: 'utf8' })
    const named = [...text.matchAll(/`([\w.-]+(?:\/[\w.-]+)*(?:\.ts|\.sh|\/))`/g)].flatMap(([, name = '']) => name)
    expect(named.length).toBeGreaterThan(50)
    for (const name of named) {
      const isThere = [name, `src/${name}`].some((path) => existsSync(join(ROOT, path)))
      // A bare name is relative to a directory that its sentence mentions.
      const isNearby = !/\/./.test(name) && sources.some((path) => `/${path}/`.includes(`/${name}`))
      expect(isThere || isNearby, name).toBe(true)
    }
  })

  it('the README mentions config.example.yaml, and the file exists', () => {
    expect(readme).toContain('config.example.yaml')
    expect(existsSync(join(ROOT, 'config.example.yaml'))).toBe(true)
  })

  it('every npm script in the README exists', () => {
    const { scripts } = JSON.parse(readFileSync(join(ROOT, 'package.json'), 'utf8')) as { scripts: object }
    for (const [, name = ''] of readme.matchAll(/npm run ([a-z]+)/g)) expect(scripts).toHaveProperty(name)
    expect(scripts).toHaveProperty('start')
    expect(scripts).toHaveProperty('test')
  })
})
