import type { Readable } from 'node:stream'
import { createParser } from 'eventsource-parser'

export interface ServerSentEvent {
  /** Defaults to `message`. */
  readonly event: string
  readonly data: string
}

const MAX_MESSAGE_CHARACTERS = 4_000_000

/**
 * Reads `text/event-stream`, dropping comments and unfinished messages. Ending the loop destroys the stream.
 * @throws Error if a message is too long, or any error of the stream
 */
export async function* readServerSentEvents(stream: Readable): AsyncGenerator<ServerSentEvent, void, undefined> {
  const events: ServerSentEvent[] = []
  let isTooLong = false
  const parser = createParser({
    maxBufferSize: MAX_MESSAGE_CHARACTERS,
    onEvent: ({ event = 'message', data }) => events.push({ event, data }),
    // Ignore unknown fields.
    onError: ({ type }) => {
      isTooLong ||= type === 'max-buffer-size-exceeded'
    },
  })
  for await (const chunk of stream.setEncoding('utf8')) {
    parser.feed(chunk)
    yield* events.splice(0)
    if (isTooLong) throw new Error('a message in the stream of events is too long')
  }
}
