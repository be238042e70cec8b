import { hash } from 'node:crypto'

/** The SHA-256 of `bytes`, in lowercase hexadecimal. */
export function sha256Hex(bytes: Uint8Array): string {
  return hash('sha256', bytes, 'hex')
}

/** True for 64 lowercase hexadecimal digits. Only such text may become part of a path. */
export function isSha256Hex(text: string): boolean {
  return /^[0-9a-f]{64}$/.test(text)
}
