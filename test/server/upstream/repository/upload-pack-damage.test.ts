import { globSync } from 'node:fs'
import { chmod, rm, truncate, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { expect, test, vi } from 'vitest'
import { runGitUploadPack } from '../../../../src/server/upstream/repository/upload-pack.ts'
import { TestGitRepository } from '../../../fixtures/git-source-fixture.ts'
import { TempSourceDirectory } from '../../../fixtures/temp-source-directory.ts'
import { hasPrograms } from '../../../prerequisites.ts'

async function cut(copy: string, extension: string, length: number): Promise<void> {
  const [file = ''] = globSync(join(copy, 'objects/pack', `*.${extension}`))
  await chmod(file, 0o644)
  await truncate(file, length)
}

const DAMAGES: Record<string, (copy: string) => Promise<void>> = {
  'an empty pack': (copy) => cut(copy, 'pack', 0),
  'a short pack': (copy) => cut(copy, 'pack', 100),
  'a short index': (copy) => cut(copy, 'idx', 100),
  'garbled refs': (copy) => writeFile(join(copy, 'packed-refs'), 'garbled'),
  'the mark of a request that has just found damage': (copy) => rm(join(copy, 'HEAD')),
}

test.runIf(hasPrograms('git'))(
  'a damaged copy is noticed, and the request is blamed only if it is intact',
  async () => {
    await using repository = await TestGitRepository.create()
    await using directory = await TempSourceDirectory.create()
    const commit = await repository.commit({ 'main.tf': '# one' })
    const fetch = (name: string, body: string, onDamage: () => Promise<boolean>) =>
      runGitUploadPack(
        join(directory.path, name),
        { body: Buffer.from(body), protocol: undefined, signal: new AbortController().signal },
        onDamage,
      )
    const clone = (name: string) =>
      repository.git('clone', '-q', '--bare', '--no-local', '.', join(directory.path, name))
    for (const [name, damage] of Object.entries(DAMAGES)) {
      clone(name)
      await damage(join(directory.path, name))
      const onDamage = vi.fn(async () => true)
      expect(await fetch(name, `0032want ${commit}\n00000009done\n`, onDamage), name).toBeUndefined()
      expect(onDamage, name).toHaveBeenCalled()
    }
    clone('intact')
    await expect(fetch('intact', 'nonsense', async () => false)).rejects.toMatchObject({ code: 'REQUEST_INVALID' })
  },
)
