/** Detects UTF-8 or UTF-16, with or without a byte order mark, and Windows-1252. */
export function decodeWithGuessedEncoding(bytes: Buffer): string {
  const [first, second] = bytes
  // Without a mark, the zero byte of an ASCII character shows the byte order.
  if ((first === 0xff && second === 0xfe) || second === 0) return new TextDecoder('utf-16le').decode(bytes)
  if ((first === 0xfe && second === 0xff) || first === 0) return new TextDecoder('utf-16be').decode(bytes)
  const text = new TextDecoder().decode(bytes)
  // One damaged character does not make a file Windows-1252.
  const invalid = text.length - text.replaceAll('\ufffd', '').length
  const valid = text.replaceAll(/[\p{ASCII}\ufffd]+/gu, '').length
  return invalid > valid ? new TextDecoder('windows-1252').decode(bytes) : text
}
