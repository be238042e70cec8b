/** The pattern of a listener or route without a hostname. Other patterns are `a.example` and `*.example`. */
export const GATEWAY_ANY_HOST_PATTERN = '*'

/** Every pattern that matches the host, most specific first. A wildcard stands for one or more labels. */
export function listMatchingGatewayHostPatterns(host: string): string[] {
  const patterns = [host]
  for (let dot = host.indexOf('.', 1); dot >= 0; dot = host.indexOf('.', dot + 1)) patterns.push(`*${host.slice(dot)}`)
  return [...patterns, GATEWAY_ANY_HOST_PATTERN]
}

/** True if some host matches both patterns. */
export function gatewayHostPatternsOverlap(a: string, b: string): boolean {
  return covers(a, b) || covers(b, a)
}

function covers(wide: string, narrow: string): boolean {
  return wide === narrow || (wide.startsWith('*') && narrow.endsWith(wide.slice(1)))
}
