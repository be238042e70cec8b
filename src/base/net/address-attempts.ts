/*
 * Node.js tries a host's addresses in turn, and abandons each but the last after a fraction of a second. So it cannot
 * reach a distant host whose last address does not work, such as an IPv6 address on a network without IPv6.
 */

/** The limit for each address in a second round. It allows for one lost packet on a satellite link. */
export const LONG_ADDRESS_ATTEMPT_MS = 2_500

/** True if a connection failed at all addresses, and a second round with a longer limit may succeed. */
export function wasAddressAbandoned(error: unknown): boolean {
  return error instanceof AggregateError && error.errors.slice(0, -1).some(({ code }) => code === 'ETIMEDOUT')
}
