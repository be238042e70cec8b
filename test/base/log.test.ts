import { describe, expect, it } from 'vitest'
import { MirrorError } from '../../src/base/errors.ts'
import { createBufferedLogSink, createLog, type LogOptions, silentLog } from '../../src/base/log.ts'

function write(level: 'info' | 'warn' | 'error', fields: object, format: LogOptions['format'] = 'json', isTTY = false) {
  const written: string[] = []
  createLog({ level: 'info', format }, { write: (line) => void written.push(line), isTTY })[level](
    fields,
    'it happened',
  )
  expect(written.length).toBe(1)
  return written.join('')
}

function serialized(err: unknown): Record<string, unknown> {
  return JSON.parse(write('warn', { err })).err
}

/** An error as HTTP clients throw it, with the whole request attached. */
function foreignError(message = 'connect ECONNREFUSED'): Error {
  return Object.assign(new TypeError(message), {
    code: 'ECONNREFUSED',
    request: { headers: { authorization: 'Bearer s3cret' } },
    headers: ['authorization', 'Bearer s3cret'],
    body: Buffer.from('s3cret'),
  })
}

describe('a MirrorError in the log', () => {
  it('is logged with its code, message, fields and the messages of its causes', () => {
    const cause = new Error('outer', { cause: foreignError() })
    const fields = { host: 'registry.example.test', upstreamUrl: 'https://registry.example.test/x' }
    expect(serialized(new MirrorError('UPSTREAM_UNREACHABLE', 'cannot be reached', fields, cause))).toEqual({
      code: 'UPSTREAM_UNREACHABLE',
      message: 'cannot be reached',
      host: 'registry.example.test',
      upstreamUrl: 'https://registry.example.test/x',
      causes: ['outer', 'connect ECONNREFUSED (ECONNREFUSED)'],
    })
  })

  it('is logged without a stack trace or the objects that libraries attach to its cause', () => {
    const fields = { host: 'registry.example.test', upstreamUrl: 'https://registry.example.test/x' }
    const line = write('warn', { err: new MirrorError('UPSTREAM_TLS', 'not trusted', fields, foreignError()) })
    expect(line).not.toContain('s3cret')
    expect(line).not.toContain('log.test.ts')
    expect(line).not.toContain('stack')
  })

  it('a cyclic chain of causes is truncated', () => {
    const cyclic = new Error('round')
    cyclic.cause = cyclic
    const error = new MirrorError('STORAGE_FAILED', 'the disk', { operation: 'read' }, cyclic)
    expect(serialized(error).causes).toEqual(['round', 'round', 'round', 'round'])
  })

  it('a cause that is not an Error is omitted from the log', () => {
    const error = new MirrorError('STORAGE_FAILED', 'the disk', { operation: 'read' }, { secret: 's3cret' })
    expect(serialized(error)).toEqual({ code: 'STORAGE_FAILED', message: 'the disk', operation: 'read' })
  })
})

describe('an unexpected error in the log', () => {
  it('keeps its stack and causes, but not the properties that a library attached', () => {
    const line = write('error', { err: new Error('a bug', { cause: foreignError() }) })
    expect(line).toContain('log.test.ts')
    expect(JSON.parse(line).err).toMatchObject({ type: 'Error', message: expect.stringContaining('a bug') })
    expect(line).toContain('connect ECONNREFUSED')
    expect(line).not.toContain('s3cret')
    const direct = write('error', { err: foreignError() })
    expect(JSON.parse(direct).err).toMatchObject({ type: 'TypeError', code: 'ECONNREFUSED' })
    expect(direct).not.toContain('s3cret')
  })
})

describe('log formats', () => {
  it('the json format writes one object per line, with an ISO time and the level name', () => {
    const line = write('info', { provider: 'acme/widget' })
    expect(line).toMatch(/^\{.*\}\n$/)
    expect(JSON.parse(line)).toEqual({
      level: 'info',
      time: expect.stringMatching(/^\d{4}-\d\d-\d\dT[\d:.]+Z$/),
      msg: 'it happened',
      provider: 'acme/widget',
    })
  })

  it('the text format writes one human-readable line', () => {
    const fields = { provider: 'acme/widget', ms: 12, note: 'two words', list: ['a'] }
    const line = write('warn', fields, 'text')
    const [time, ...words] = line.split(' ')
    expect(time).toMatch(/^\d{4}-\d\d-\d\dT[\d:.]+Z$/)
    expect(words.join(' ')).toBe('WARN  it happened provider=acme/widget ms=12 note="two words" list=["a"]\n')
  })

  it("the text format shows an error's code, message and causes, and the stack of a bug", () => {
    const fields = { host: 'h', upstreamUrl: 'https://h/' }
    const ours = new MirrorError('UPSTREAM_UNREACHABLE', 'cannot be reached', fields, foreignError())
    expect(write('warn', { err: ours }, 'text')).toMatch(
      /WARN {2}it happened \[UPSTREAM_UNREACHABLE\] cannot be reached \(because: connect ECONNREFUSED \(ECONNREFUSED\)\)\n$/,
    )
    expect(write('error', { err: new Error('a bug') }, 'text')).toMatch(
      /ERROR it happened a bug\nError: a bug\n {4}at /,
    )
  })

  it('untrusted text cannot inject terminal escapes or forge log lines', () => {
    const nasty = '\u001b[2Jred\u0007\n2026-12-01T00:00:00.000Z INFO  forged\u009b1m\u007f'
    const err = new MirrorError('STORAGE_FAILED', nasty, { operation: 'read' }, new Error(nasty))
    const line = write('warn', { detail: nasty, err }, 'text')
    expect(line).toMatch(/^\P{Cc}*\n$/u)
  })

  it('the auto format is text on a terminal and json elsewhere', () => {
    expect(write('info', {}, 'auto', true)).toMatch(/ INFO {2}it happened\n$/)
    expect(JSON.parse(write('info', {}, 'auto'))).toMatchObject({ msg: 'it happened' })
    expect(JSON.parse(write('info', {}, 'json', true))).toMatchObject({ msg: 'it happened' })
  })

  it('entries below the log level are not written', () => {
    const written: string[] = []
    const log = createLog({ level: 'warn', format: 'json' }, { write: (line) => void written.push(line) })
    log.info('no')
    log.warn('yes')
    expect(written.length).toBe(1)
    silentLog().fatal('nowhere')
  })
})

describe('a request on a terminal', () => {
  const download = {
    requestId: 'id-1',
    client: '127.0.0.1',
    method: 'GET',
    route: '/providers/:filename',
    provider: 'registry.terraform.io/hashicorp/aws',
    version: '5.100.0',
    platform: 'linux_amd64',
    status: 200,
    outcome: 'miss',
    bytes: 152_000_000,
    ms: 1_240,
  }

  function show(fields: object, columns = 80, format: LogOptions['format'] = 'auto'): string[] {
    const written: string[] = []
    const sink = { isTTY: true, columns, write: (line: string) => void written.push(line) }
    createLog({ level: 'info', format }, sink)['err' in fields ? 'warn' : 'info']({ ...download, ...fields }, 'request')
    return written.join('').trimEnd().split('\n')
  }

  it('is one line with its status, item, outcome, size and time', () => {
    expect(show({}, 120)).toEqual([
      expect.stringMatching(
        /^[\d:]{8}Z 200 registry.terraform.io\/hashicorp\/aws 5.100.0 linux_amd64 +miss +152 MB +1.2 s$/,
      ),
    ])
    expect(show({})).toEqual([expect.stringContaining(' 200 …/hashicorp/aws 5.100.0 linux_amd64 ')])
    expect(show({ status: 0, aborted: true })[0]).toMatch(/ --- .* aborted /)
    const unnamed = { provider: undefined, version: undefined, platform: undefined }
    expect(show({ ...unnamed, method: 'POST', route: '/admin/api/v1/warm' })[0]).toContain('/admin/api/v1/warm (POST)')
  })

  it.each([52, 80, 200, 0])('fits a terminal that reports %i columns', (columns) => {
    const extremes = [
      {},
      { provider: 'a'.repeat(300) },
      { provider: '漢'.repeat(60) },
      { outcome: 'coalesced', bytes: 1_234_567, ms: 99_999 },
      { ms: 36_000_000 },
    ]
    for (const fields of extremes) {
      const [line = ''] = show(fields, columns)
      expect(line).toMatch(/^[ -~…]+$/)
      expect(line.length).toBeLessThanOrEqual(columns || 80)
    }
  })

  it('follows the width of a terminal that is resized', () => {
    const terminal = { isTTY: true, columns: 80, write: () => undefined }
    const sink = createBufferedLogSink(terminal)
    terminal.columns = 100
    expect(sink.columns).toBe(100)
  })

  it('keeps the whole cause, the request ID and the client if it failed', () => {
    const fields = { host: 'h', upstreamUrl: 'https://h/' }
    const err = new MirrorError('UPSTREAM_UNREACHABLE', 'cannot be reached', fields, foreignError())
    expect(show({ status: 502, err }).slice(1)).toEqual([
      '    [UPSTREAM_UNREACHABLE] cannot be reached (because: connect ECONNREFUSED (ECONNREFUSED))',
      '    request id-1 client=127.0.0.1',
    ])
    expect(show({ status: 500, err: new Error('a bug') }).join()).toContain('log.test.ts')
  })

  it('cannot control the terminal or forge a line', () => {
    const nasty = '\u001b[2J\u0007\r\n10:00:00Z 200 forged\u009b1m\u202e\u2028'
    const [line, ...details] = show({ provider: nasty, userAgent: nasty, err: new Error(nasty) }, 200)
    expect([line, ...details].join('')).not.toMatch(/[\p{C}\u2028]/u)
    expect(details.filter((each) => !each.startsWith('    '))).toEqual([])
  })

  it('keeps all its fields with the formats text and json', () => {
    expect(show({}, 80, 'text')).toEqual([expect.stringMatching(/Z INFO {2}request requestId=id-1 .* ms=1240$/)])
    expect(JSON.parse(show({}, 80, 'json').join())).toMatchObject(download)
  })
})

it.each(['archive', 'module'])('a terminal shows how a fetched %s was verified, without control characters', (kind) => {
  const text = write('info', { [kind]: 'acme/a 1.0.0', verification: 'signed by\n\u001bAcme' }, 'auto', true)
  expect(text).toMatch(/^[\d:]{8}Z fetched acme\/a 1\.0\.0\n {4}signed by Acme\n$/)
})
