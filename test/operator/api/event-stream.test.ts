import { Readable } from 'node:stream'
import fc from 'fast-check'
import { describe, expect, test } from 'vitest'
import { readServerSentEvents } from '../../../src/operator/api/event-stream.ts'

async function read(...chunks: (string | Buffer)[]): Promise<unknown[]> {
  const events: unknown[] = []
  for await (const event of readServerSentEvents(Readable.from(chunks.map((chunk) => Buffer.from(chunk)))))
    events.push(event)
  return events
}

describe('readServerSentEvents', () => {
  test.each([
    ['event: job\ndata: {"a":1}\n\n', [{ event: 'job', data: '{"a":1}' }]],
    [
      'data: x\n\ndata: y\n\n',
      [
        { event: 'message', data: 'x' },
        { event: 'message', data: 'y' },
      ],
    ],
    ['event:job\r\ndata:x\r\n\r\n', [{ event: 'job', data: 'x' }]],
    ['event: job\rdata: x\r\r: more', [{ event: 'job', data: 'x' }]],
    ['data: a\ndata: b\n\n', [{ event: 'message', data: 'a\nb' }]],
    [': ping\n\nid: 7\nretry: 9\nevent: item\ndata:  two spaces\n\n', [{ event: 'item', data: ' two spaces' }]],
    ['data\n\n', [{ event: 'message', data: '' }]],
    ['event: job\n\ndata: x\n\n', [{ event: 'message', data: 'x' }]],
    ['data: unfinished\n', []],
  ])('parses the event stream %j', async (text, events) => {
    expect(await read(text)).toEqual(events)
  })

  test('yields the same events however the stream is split into chunks', async () => {
    const bytes = Buffer.from('event: job\r\ndata: größer ✓\r\n\r\n: c\n\nevent: item\ndata: a\ndata: b\n\n')
    const whole = await read(bytes)
    expect(whole).toHaveLength(2)
    await fc.assert(
      fc.asyncProperty(fc.array(fc.nat(bytes.length)), async (cuts) => {
        const offsets = [0, ...cuts.sort((a, b) => a - b), bytes.length]
        const chunks = offsets.slice(1).map((end, index) => bytes.subarray(offsets[index], end))
        expect(await read(...chunks.filter(({ length }) => length > 0))).toEqual(whole)
      }),
    )
  })

  test('throws if an event exceeds the size limit', async () => {
    const endless = Array.from({ length: 50 }, () => Buffer.alloc(100_000, 'x'))
    await expect(read('data: ', ...endless)).rejects.toThrow('too long')
  })
})
