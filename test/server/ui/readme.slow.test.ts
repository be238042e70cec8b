import { expect, test } from 'vitest'
import { renderReadme } from '../../../src/server/ui/catalog/readme.ts'

test.each([
  ['tables with short rows', `${'|a'.repeat(250)}|\n${'|-'.repeat(250)}|\n${'x\n'.repeat(250)}\n`.repeat(40)],
  ['a long link used many times', `[a]: https://example.com/${'x'.repeat(20_000)}\n\n${'[a] '.repeat(15_000)}`],
  ['tags that take quadratic time', '<b>'.repeat(500_000)],
])(
  'a README with %s falls back to plain text without blocking the main thread',
  async (_, text) => {
    const before = process.threadCpuUsage()
    const views = await Promise.all(Array.from({ length: 5 }, () => renderReadme(text)))
    for (const view of views)
      expect(String(view).slice(0, 200)).toMatch(/too large or too complex.*<pre class="plain">[^<]+$/s)
    expect(process.threadCpuUsage(before).user).toBeLessThan(1_000_000)
  },
  30_000,
)
