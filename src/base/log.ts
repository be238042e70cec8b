import { type Logger, pino, stdSerializers, symbols } from 'pino'
import { isMirrorError } from './errors.ts'
import { escapeToPrintableAscii } from './printable-ascii.ts'
import { applySourceMapsToStackTrace } from './runtime/source-stack.ts'
import { formatTerminalRequestLine, type LoggedRequest } from './terminal-request-line.ts'

/** What every part of Terramirror logs to: pino's interface. Passed explicitly, never a global. */
export type Log = Logger

/** Text that needs no quotes in a line. */
const PLAIN = /^[\p{L}\p{N}_.,:;/+@()[\]{}<>*~%-]+$/u

/** The message of the entry that records a request. */
export const REQUEST_LOG_MESSAGE = 'request'

/** For a terminal that does not report its width. */
const DEFAULT_COLUMNS = 80

/** The fields of a failed request that a terminal shows after its ID. */
const REQUESTER_FIELDS = ['client', 'caller', 'operator', 'subject', 'project', 'userAgent', 'ignoredToken']

export interface LogOptions {
  readonly level: 'trace' | 'debug' | 'info' | 'warn' | 'error' | 'silent'
  /**
   * `json`: one object a line. `text`: one readable line. `auto`: on a terminal, text with short lines for
   * requests, else json.
   */
  readonly format: 'auto' | 'json' | 'text'
}

/** Where log lines go; each call is one whole line, or several, with their line feeds. */
export interface LogSink {
  write(line: string): void
  readonly isTTY?: boolean
  /** The current width of a terminal. */
  readonly columns?: number | undefined
}

/** A log that writes to `sink`, synchronously and line by line. */
export function createLog({ level, format }: LogOptions, sink: LogSink): Log {
  return pino(
    {
      level,
      base: null,
      formatters: { level: (label) => ({ level: label }) },
      timestamp: pino.stdTimeFunctions.isoTime,
      serializers: { err: serializeError },
    },
    createDestination(format, sink),
  )
}

function createDestination(format: LogOptions['format'], sink: LogSink): LogSink {
  if (format === 'text') return { write: (line) => sink.write(formatText(JSON.parse(line))) }
  if (format === 'json' || !sink.isTTY) return sink
  return { write: (line) => sink.write(formatForTerminal(JSON.parse(line), sink.columns || DEFAULT_COLUMNS)) }
}

/** Writes a preformatted JSON line straight to the destination of `log`. */
export function writeRawLogLine(log: Log, line: string): void {
  ;(log as unknown as Record<symbol, LogSink>)[symbols.streamSym]?.write(line)
}

const FLUSH_INTERVAL_MS = 50
const MAX_BUFFERED_CHARACTERS = 64 * 1024

/**
 * Writes the first line immediately, and batches the lines that follow within 50 ms: a busy mirror serves far more
 * requests in a second than it could make system calls. The buffer is flushed on exit, and `kill -9` loses at most the
 * last 50 ms.
 */
export function createBufferedLogSink(sink: LogSink): LogSink {
  let buffered = ''
  let timer: NodeJS.Timeout | undefined
  const flush = (): void => {
    const text = buffered
    buffered = ''
    if (text !== '') sink.write(text)
  }
  const onTimer = (): void => {
    timer = buffered === '' ? undefined : setTimeout(onTimer, FLUSH_INTERVAL_MS)
    flush()
  }
  process.on('exit', flush)
  return {
    ...(sink.isTTY === undefined ? {} : { isTTY: sink.isTTY }),
    get columns() {
      return sink.columns
    },
    write(line) {
      buffered += line
      if (timer === undefined) {
        timer = setTimeout(onTimer, FLUSH_INTERVAL_MS)
        flush()
      } else if (buffered.length > MAX_BUFFERED_CHARACTERS) flush()
    },
  }
}

export function silentLog(): Log {
  return pino({ level: 'silent' })
}

/**
 * Logs a MirrorError as its code, message, fields and the messages of its causes. It never logs the stack, or other
 * objects, which may contain headers or URLs with secrets. Any other error is a bug and keeps its stack.
 */
function serializeError(error: unknown): unknown {
  if (!isMirrorError(error)) return error instanceof Error ? serializeBug(error) : error
  const causes: string[] = []
  for (let cause = error.cause; cause instanceof Error && causes.length < 4; cause = cause.cause) {
    const isKnown = error.message.includes(cause.message)
    if (!isKnown) causes.push('code' in cause ? `${cause.message} (${String(cause.code)})` : cause.message)
  }
  return { code: error.code, message: error.message, ...error.fields, ...(causes.length > 0 ? { causes } : {}) }
}

/** With its stack, but without the properties that a library added: those may be requests and headers. */
function serializeBug(error: Error): unknown {
  const { type, message, stack } = stdSerializers.err(error)
  return {
    type,
    message,
    stack: applySourceMapsToStackTrace(stack),
    ...('code' in error ? { code: String(error.code) } : {}),
  }
}

type LogEntry = Readonly<Record<string, unknown>>

/** A request is one short line. If it failed, its cause and its ID follow in full, each on an indented line. */
function formatForTerminal(entry: LogEntry, columns: number): string {
  if (typeof entry.verification === 'string') return formatDownload(entry)
  if (!isRequest(entry)) return formatText(entry)
  const line = `${formatTerminalRequestLine(entry, columns)}\n`
  if (entry.level === 'info') return line
  const { summary, stack } = formatError(entry.err)
  const requester = REQUESTER_FIELDS.filter((key) => key in entry).map((key) => formatPair(key, entry[key]))
  const details = [summary, ['request', entry.requestId, ...requester].join(' '), ...stack.split('\n')]
  return line + details.filter(Boolean).map(formatDetail).join('')
}

/** The item that the mirror fetched, and below it, how the item was verified. */
function formatDownload({ time, archive, module, verification }: LogEntry): string {
  const item = escapeToPrintableAscii(String(archive ?? module))
  return `${String(time).slice(11, 19)}Z fetched ${item}\n${formatDetail(String(verification))}`
}

/** Untrusted text must not control the terminal. The indentation keeps it from passing for a log line. */
function formatDetail(text: string): string {
  return `    ${text.replaceAll(/[\p{Cc}\p{Cf}\p{Zl}\p{Zp}]+/gu, ' ')}\n`
}

function isRequest(entry: LogEntry): entry is LogEntry & LoggedRequest {
  return entry.msg === REQUEST_LOG_MESSAGE
}

function formatPair(key: string, value: unknown): string {
  return `${key}=${typeof value === 'string' && PLAIN.test(value) ? value : JSON.stringify(value)}`
}

/** `2026-12-01T10:00:00.000Z WARN  message key=value … [CODE] error (because: cause)` */
function formatText({ level, time, msg, err, ...rest }: LogEntry): string {
  const pairs = Object.entries(rest).map(([key, value]) => formatPair(key, value))
  const { summary, stack } = formatError(err)
  const parts = [String(time), String(level).toUpperCase().padEnd(5), String(msg ?? ''), ...pairs, summary]
  // Untrusted text must not control the terminal, or forge a log line.
  return `${parts
    .join(' ')
    .replaceAll(/[\p{Cc}\p{Zl}\p{Zp}]+/gu, ' ')
    .trimEnd()}\n${stack}`
}

function formatError(err: unknown): { summary: string; stack: string } {
  if (err === undefined) return { summary: '', stack: '' }
  if (typeof err !== 'object' || err === null) return { summary: String(err), stack: '' }
  const { code, message, causes, stack } = err as Record<string, unknown>
  const summary = [
    ...(code === undefined ? [] : [`[${String(code)}]`]),
    String(message ?? ''),
    ...(Array.isArray(causes) ? [`(because: ${causes.join('; ')})`] : []),
  ]
  return { summary: summary.join(' '), stack: stack === undefined ? '' : `${String(stack)}\n` }
}
