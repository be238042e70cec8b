import { createHmac, hkdfSync, timingSafeEqual } from 'node:crypto'

type Keys = readonly [string, ...string[]]

export interface SignedRecordPayload {
  /** Grows with each write under one name. */
  readonly generation: number
  readonly content: unknown
}

/** The text is JSON, but the signature covers its exact bytes, so nothing is parsed before it is verified. */
const ENVELOPE = /^\{"format":1,"hmac":"([0-9a-f]{64})","signed":(.*)\}$/s

/** The secret that only the replicas have. The first key signs, and all verify. */
export class FleetKeyring {
  readonly #secrets: Keys
  readonly #recordKeys: Keys

  constructor(secrets: Keys) {
    this.#secrets = secrets
    this.#recordKeys = this.derive('records')
  }

  /** True while there are other keys than the one that signs. */
  get isRotating(): boolean {
    return this.#secrets.length > 1
  }

  /** A key for each secret, in their order. Keys for different purposes reveal nothing about each other. */
  derive(purpose: string): Keys {
    const derive = (secret: string) =>
      Buffer.from(hkdfSync('sha256', secret, '', `terramirror ${purpose}`, 32)).toString('hex')
    const [first, ...others] = this.#secrets
    return [derive(first), ...others.map(derive)]
  }

  /** Returns the signed text to store in the object `name`. */
  sign(name: string, { generation, content }: SignedRecordPayload): string {
    const signed = JSON.stringify({ generation, content })
    const [key] = this.#recordKeys
    return `{"format":1,"hmac":"${hmac(key, name, signed).toString('hex')}","signed":${signed}}`
  }

  /** Undefined unless a replica wrote this text under this name. */
  verify(name: string, text: string): SignedRecordPayload | undefined {
    const [, signature, signed] = ENVELOPE.exec(text) ?? []
    if (signature === undefined || signed === undefined) return undefined
    const isValid = this.#recordKeys.some((key) =>
      timingSafeEqual(hmac(key, name, signed), Buffer.from(signature, 'hex')),
    )
    return isValid ? JSON.parse(signed) : undefined
  }
}

function hmac(key: string, name: string, signed: string): Buffer {
  return createHmac('sha256', key).update(`${name}\0`).update(signed).digest()
}
