import fc from 'fast-check'
import { expect, it } from 'vitest'
import {
  parseHostOrIp,
  parseHostOrIpPattern,
  parseRegistryHost,
  parseRegistryHostPattern,
} from '../../src/config/host-setting.ts'
import { measureCpuMs } from '../terraform/protocol/parser-assertions.ts'

const READERS = {
  parseHostOrIp,
  parseHostOrIpPattern,
  parseRegistryHost,
  parseRegistryHostPattern,
}

const text = fc.oneof(
  fc.string(),
  fc.string({ unit: fc.constantFrom('a', 'F', '1', '.', ':', '[', ']', '*', '-', 'ü', '@', '/') }),
  fc.domain(),
  fc.domain().map((name) => `*.${name}:443`),
  fc.ipV4().map((address) => `${address}:8443`),
  fc.ipV6().map((address) => `[${address}]`),
)

it.each(Object.entries(READERS))(
  '%s returns a normalized host or a problem for any input, and never throws',
  (_, read) => {
    fc.assert(
      fc.property(text, (input) => {
        const key = read(input)
        if ('problem' in key) expect(key.problem).not.toBe('')
        else expect(read(key.host)).toEqual(key)
      }),
      { numRuns: 1_000 },
    )
  },
)

it('an IP address is valid as a download host, but not as a registry host', () => {
  for (const address of ['10.1.2.3:8443', '[::1]', '[2001:db8::1]:8443']) {
    expect(parseHostOrIp(address)).toEqual({ host: address })
    expect(parseRegistryHost(address)).toHaveProperty('problem')
  }
})

it.each(Object.entries(READERS))('%s handles a megabyte of input in under two seconds', (_, read) => {
  for (const long of [
    '1'.repeat(1e6),
    '['.repeat(1e6),
    '1.'.repeat(5e5),
    '1:'.repeat(5e5),
    '*.'.repeat(5e5),
    'ü'.repeat(1e6),
  ]) {
    expect(measureCpuMs(() => read(long))).toBeLessThan(2_000)
  }
})
