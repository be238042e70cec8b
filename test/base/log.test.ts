import { describe, expect, it } from 'vitest'
import { MirrorError } from '../../src/base/errors.ts'
import { createLog, type LogOptions, silentLog } from '../../src/base/log.ts'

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
