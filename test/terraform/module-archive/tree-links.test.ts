import fc from 'fast-check'
import { describe, expect, it } from 'vitest'
import { isMirrorError } from '../../../src/base/errors.ts'
import type { FileOrLinkEntry } from '../../../src/terraform/module-archive/entry-tree.ts'
import { resolveModuleTreeLinks } from '../../../src/terraform/module-archive/tree-links.ts'
import { followDirectoryLinks } from '../../../src/terraform/protocol/directory-links.ts'
import { catchMirrorError, resultOrMirrorError } from '../protocol/parser-assertions.ts'

const LIMITS = { downloadBytes: 1_000, unpackedBytes: 1_000, files: 20 }

/** `a/b` is a file, `a/b -> ../c` a link, `a/b => c` a hard link, from the root. */
function entry(text: string): FileOrLinkEntry<string> {
  const [, path = '', arrow, target = ''] = /^(.*?)(?: (->|=>) (.*))?$/s.exec(text) ?? []
  if (arrow !== undefined) return { kind: 'link', path, target, from: arrow === '->' ? 'folder' : 'root' }
  return { kind: 'file', path, executable: path.endsWith('.sh'), size: 10, content: path }
}

function layOut(texts: readonly string[], stripTopDirectory = false) {
  const { files, notes } = resolveModuleTreeLinks(texts.map(entry), { limits: LIMITS, stripTopDirectory })
  return { files: [...files].map(([path, { content }]) => (path === content ? path : `${path}=${content}`)), notes }
}

describe('resolveModuleTreeLinks', () => {
  it('sorts paths by code units, keeps execute bits, and leaves out every .git', () => {
    const texts = ['b', 'é', 'a.b', 'a/b', './a-b', '.git/config', 'sub/.git', 'run.sh', 'Z']
    expect(layOut(texts).files).toEqual(['Z', 'a-b=./a-b', 'a.b', 'a/b', 'b', 'run.sh', 'é'])
    expect(
      resolveModuleTreeLinks([entry('run.sh')], { limits: LIMITS, stripTopDirectory: false }).files.get('run.sh')
        ?.executable,
    ).toBe(true)
  })

  it('replaces links by copies of their targets', () => {
    const { files } = layOut([
      'm/a',
      'm/sub/b',
      'x/a -> ../m/a',
      'y -> m/./sub/',
      'z -> y/b',
      'h => m/a',
      'x/y -> ../y',
    ])
    expect(files).toEqual(['h=m/a', 'm/a', 'm/sub/b', 'x/a=m/a', 'x/y/b=m/sub/b', 'y/b=m/sub/b', 'z=m/sub/b'])
  })

  it.each([
    ['m/a', 'm/a'],
    ['x/y/b', 'm/sub/b'],
    ['x/y/up/x/y', 'm/sub'],
    ['x/y/up', ''],
    ['gone/b', 'm/sub/submodule/a/b'],
    ['file', 'file'],
  ])('knows that the directory %j is %j in a checkout, also below a stripped top', (path, real) => {
    const texts = ['m/sub/b', 'm/sub/up -> ../..', 'y -> m/sub', 'x/y -> ../y', 'gone -> y/submodule/a', 'file -> y/b']
    for (const top of ['', 'top/']) {
      const entries = texts.map((text) => entry(top + text))
      const { directoryLinks } = resolveModuleTreeLinks(entries, { limits: LIMITS, stripTopDirectory: top !== '' })
      expect(followDirectoryLinks(directoryLinks, path)).toBe(real)
    }
  })

  it('leaves out dangling and circular links, with a note', () => {
    const { files, notes } = layOut(['a/f', 'a/up -> ..', 'gone -> a/nothing', 'l1 -> l2', 'l2 -> l1', 'f2 -> a/f/x'])
    expect(files).toEqual(['a/f'])
    expect(notes).toHaveLength(5)
  })

  it.each(['a -> ../x', 'd/a -> ../../x', 'a -> /x', 'a => ../x', 'a -> ', 'a -> C:\\x'])(
    'leaves out a link that leaves the tree, and links through it: %s',
    (link) => {
      const { files, notes } = layOut(['x', link, `through -> ${link.split(' ')[0]}`])
      expect([files, notes.length]).toEqual([['x'], 2])
    },
  )

  it('accepts unusual file names that clients accept', () => {
    expect(layOut(['/a', 'Icon\r', 'b\\c', 'c:d']).files).toEqual(['Icon\r', 'a=/a', 'b\\c', 'c:d'])
  })

  it('keeps the last of duplicate entries, unless it is a hard link to the first', () => {
    expect(layOut(['a', './a', 'b', 'b => b', 'c -> a', 'c']).files).toEqual(['a=./a', 'b', 'c'])
  })

  it('treats an empty file entry with files below it as a directory', () => {
    const empty = { ...entry('d'), size: 0 }
    const { files } = resolveModuleTreeLinks([empty, entry('d/f'), empty], { limits: LIMITS, stripTopDirectory: false })
    expect([...files.keys()]).toEqual(['d/f'])
  })

  it.each([
    ['../x'],
    ['/../etc/passwd'],
    ['a/../../x'],
    ['a\\..\\..\\b'],
    ['a\u0000b'],
    ['d/x', 'd'],
    ['d -> /etc', 'd/x'],
    ['d -> .', 'd/x'],
    ['f', 'f/x'],
    [],
    ['.git/HEAD'],
  ])('rejects a module whose paths escape the tree, conflict or contain no file: %j', (...texts) => {
    expect(catchMirrorError(() => layOut(texts)).code).toBe('MODULE_INVALID')
  })

  it('strips the only top-level directory for //*, and rejects other top-level entries', () => {
    expect(layOut(['top/a', 'top/b/c', 'top/l -> b'], true).files).toEqual(['a=top/a', 'b/c=top/b/c', 'l/c=top/b/c'])
    expect(catchMirrorError(() => layOut(['top/a', 'x'], true)).message).toContain('one directory at the top')
    expect(catchMirrorError(() => layOut(['x'], true)).code).toBe('MODULE_INVALID')
  })

  it('counts copies of linked files towards the limits', () => {
    expect(catchMirrorError(() => layOut(Array.from({ length: 21 }, (_, i) => `f${i}`))).message).toContain(
      'more than 20 files',
    )
    const doubling = Array.from({ length: 9 }, (_, i) => [`d${i}/a -> ../d${i + 1}`, `d${i}/b -> ../d${i + 1}`]).flat()
    expect(catchMirrorError(() => layOut([...doubling, 'd9/f'])).message).toContain('more than 20 files')
    const empty = Array.from({ length: 9 }, (_, i) => [`d${i}/a -> ../d${i + 1}`, `d${i}/b -> ../d${i + 1}`]).flat()
    expect(catchMirrorError(() => layOut([...empty, 'd9/l -> gone'])).code).toBe('MODULE_INVALID')
    const big = { ...entry('f'), size: 1_001 } as FileOrLinkEntry<string>
    const tooMuch = resultOrMirrorError(() =>
      resolveModuleTreeLinks([big], { limits: LIMITS, stripTopDirectory: false }),
    )
    expect(isMirrorError(tooMuch) && tooMuch.message).toContain('more than 1000 bytes')
  })

  it('rejects excessive link chains and directory depth without a stack overflow', () => {
    const limits = { ...LIMITS, unpackedBytes: 1e9, files: 50_000 }
    const getRejection = (entries: readonly FileOrLinkEntry<string>[]) =>
      catchMirrorError(() => resolveModuleTreeLinks(entries, { limits, stripTopDirectory: false }))
    const chain = Array.from({ length: 6_000 }, (_, i) => entry(`d${i}/l -> ../d${i + 1}`))
    expect(getRejection([...chain, entry('d6000/f')])).toMatchObject({
      code: 'MODULE_INVALID',
      message: expect.stringContaining('too deep'),
    })
    expect(getRejection([entry(`${'x/'.repeat(2_000)}f`)]).message).toContain('too deep')
    // Each step of following is cheap, but there are 38 links of 240 names for every one of thousands of links.
    const deep = 'x/'.repeat(240)
    const hops = Array.from({ length: 38 }, (_, i) => entry(`${deep}h${i} => ${deep}h${i + 1}`))
    const links = Array.from({ length: 20_000 }, (_, i) => entry(`m${i} => ${deep}h0`))
    expect(getRejection([...hops, entry(`${deep}h38`), ...links]).message).toContain('through too many other links')
  })

  it.each([
    ['depth', `${'x/'.repeat(2_000)}f`, 'too deep'],
    ['number', `${'x/'.repeat(50)}f`, 'more than 20'],
  ])('rejects the %s of directories before it reads further entries', (_, path, message) => {
    function* entries() {
      yield entry(path)
      throw new Error('read too far')
    }
    const resolve = () => resolveModuleTreeLinks(entries(), { limits: LIMITS, stripTopDirectory: false })
    expect(catchMirrorError(resolve).message).toContain(message)
  })

  it('accepts more links and deeper directories than any real module has', () => {
    const limits = { ...LIMITS, unpackedBytes: 1e9, files: 50_000 }
    const links = Array.from({ length: 5_000 }, (_, i) => entry(`sub/of/it/l${i} -> ../../../real/of/it/f`))
    const deep = `${'x/'.repeat(250)}f`
    const entries = [...links, entry('real/of/it/f'), entry(deep)]
    const { files } = resolveModuleTreeLinks(entries, { limits, stripTopDirectory: false })
    expect([files.size, files.get(deep)?.content]).toEqual([5_002, deep])
  })

  it('never returns a path outside the tree', () => {
    const name = fc.constantFrom('a', 'b', '.', '..', '', '.git', 'c')
    const path = fc.array(name, { maxLength: 4 }).map((names) => names.join('/'))
    const text = fc.oneof(
      path,
      fc.tuple(path, path).map(([from, to]) => `${from} -> ${to}`),
    )
    fc.assert(
      fc.property(fc.array(text, { maxLength: 8 }), fc.boolean(), (texts, single) => {
        const result = resultOrMirrorError(() => layOut(texts, single))
        if (isMirrorError(result)) return
        for (const file of result.files) expect(file).not.toMatch(/^\/|\.\.|(^|\/)\.git(\/|=|$)/)
      }),
      { numRuns: 1_000 },
    )
  })
})
