import { mkdtemp, readdir, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { DurableDirectoryTree } from '../../../src/server/store/disk/durable-directories.ts'

const TARGETS = ['a/b/c', 'a/b/c/new', 'a/b/new', 'a/new/new']

test.each(['a', 'a/b', 'a/b/c'].flatMap((deleted) => TARGETS.map((target) => [deleted, target])))(
  'after another program has deleted %s, concurrent writes to %s succeed',
  async (deleted, target) => {
    const tree = new DurableDirectoryTree(await mkdtemp(join(tmpdir(), 'tree-')))
    await tree.ensure(join(tree.root, 'a/b/c'))
    await rm(join(tree.root, deleted), { recursive: true })
    const directory = join(tree.root, target)
    await Promise.all(['1', '2'].map((name) => tree.within(directory, () => writeFile(join(directory, name), ''))))
    expect(await readdir(directory)).toEqual(['1', '2'])
  },
)
