import fc from 'fast-check'
import { expect, test } from 'vitest'
import { parseRefAdvertisement } from '../../../../src/server/upstream/git/ref-advertisement.ts'

const ID = '1'.repeat(40)
const packet = (text: string): string => (Buffer.byteLength(text) + 4).toString(16).padStart(4, '0') + text
const HEADER = `${packet('# service=git-upload-pack\n')}0000`
const MAIN = packet(`${ID} refs/heads/main\0ofs-delta\n`)

const id = fc.stringMatching(/^(?:[0-9a-f]{40}|[0-9a-f]{64})$/)
const name = fc.stringMatching(/^refs\/(?:heads|tags|pull)\/[0-9a-fü€/.=-]{1,20}(?:\^\{\})?$/)

/** A response, and what git prints for it. The line break at the end of a packet is optional. */
const advertisement = fc
  .record({
    head: id,
    defaultBranch: fc.option(name, { nil: undefined }),
    refs: fc.array(fc.tuple(id, name), { maxLength: 5 }),
    end: fc.constantFrom('\n', ''),
  })
  .map(({ head, defaultBranch, refs, end }) => {
    const symref = defaultBranch === undefined ? '' : ` symref=HEAD:${defaultBranch}`
    const lines = [`${head} HEAD\0 thin-pack${symref} agent=git/2.0`, ...refs.map((ref) => ref.join(' '))]
    const printed = [`${head}\tHEAD`, ...refs.map((ref) => ref.join('\t'))]
    if (defaultBranch !== undefined) printed.unshift(`ref: ${defaultBranch}\tHEAD`)
    const packets = lines.map((line) => packet(line + end)).join('')
    return { body: Buffer.from(`${HEADER}${packets}0000`), listing: `${printed.join('\n')}\n` }
  })

test('a list of refs is returned as git prints it', () => {
  fc.assert(fc.property(advertisement, ({ body, listing }) => parseRefAdvertisement(body) === listing))
})

test('a list that is cut off at any byte is rejected', () => {
  const isRejectedIfCut = ({ body }: { body: Buffer }) =>
    [...body.keys()].every((length) => parseRefAdvertisement(body.subarray(0, length)) === undefined)
  fc.assert(fc.property(advertisement, isRejectedIfCut), { numRuns: 20 })
})

test('a list that is followed by anything is rejected', () => {
  const rest = fc.oneof(fc.string({ minLength: 1 }), fc.string().map(packet), fc.constant('0000'))
  fc.assert(
    fc.property(advertisement, rest, ({ body }, text) => {
      expect(parseRefAdvertisement(Buffer.concat([body, Buffer.from(text)]))).toBeUndefined()
    }),
  )
})

test.each([
  ['a sign-in page', '<html>Sign in</html>'],
  ['the list of the dumb protocol', `${ID}\trefs/heads/main\n`],
  ['the capabilities of protocol version 2', `${HEADER}${packet('version 2\n')}0000`],
  ['another service', `${packet('# service=git-receive-pack\n')}0000${MAIN}0000`],
  ['an error after some refs', `${HEADER}${MAIN}${packet('ERR try again')}0000`],
  ['a list without refs', `${HEADER}0000`],
  ['the placeholder of an empty repository', `${HEADER}${packet(`${'0'.repeat(40)} capabilities^{}\0\n`)}0000`],
  ['a packet that is shorter than its own length field', `${HEADER}${MAIN}00010000`],
  ['two refs in one packet', `${HEADER}${packet(`${ID} refs/heads/a\n${ID}\trefs/heads/b\n`)}0000`],
])('%s is rejected', (_, body) => {
  expect(parseRefAdvertisement(Buffer.from(body))).toBeUndefined()
})
