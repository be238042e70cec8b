import type { PrivateKey } from 'openpgp'
import { z } from 'zod'
import { SingleFlight } from '../../base/concurrency/single-flight.ts'
import { MirrorError } from '../../base/errors.ts'
import type { Log } from '../../base/log.ts'
import { loadOpenPgp } from '../../terraform/verify/openpgp-config.ts'
import type { FleetStore } from '../store/bucket/fleet-store.ts'
import { skipInvalidBucketRecord } from '../store/bucket/signed-records.ts'
import type { RecordStore } from '../store/record-store.ts'
import { IN_HOUSE_BUCKET_PREFIX } from './bucket-records.ts'
import { generateInHouseSigningKey } from './signing.ts'

const RECORD = [IN_HOUSE_BUCKET_PREFIX, 'signing-key']
const COPY = ['fleet-signing-key']
const TOPIC = 'signing-key'

export interface FleetSigningKeyParts {
  readonly fleetStore: FleetStore
  /** The records of this replica. */
  readonly records: RecordStore
  readonly log: Log
}

/**
 * The key that all replicas sign with, which the first one creates. The bucket's record decides. Each replica keeps a
 * copy, with which it signs during an outage, and which it puts back if the bucket has lost the key. Both are encrypted
 * with `shared.key`.
 */
export class FleetSigningKey {
  readonly #parts: FleetSigningKeyParts
  readonly #syncs = new SingleFlight<PrivateKey>()
  readonly #copyLoaded: Promise<void>
  #key: PrivateKey | undefined
  /** The text of the copy, if it is known to be on disk. */
  #saved: string | undefined

  /** From now on, follows the bucket. */
  constructor(parts: FleetSigningKeyParts) {
    const { fleetStore } = parts
    const sync = async () => void (await this.#sync())
    this.#parts = parts
    this.#copyLoaded = this.#loadCopy()
    const follow = () => sync().catch(skipInvalidBucketRecord)
    fleetStore.changes.follow(TOPIC, { changed: follow, changedAll: follow })
    fleetStore.repeat('compare the signing key with the bucket', fleetStore.scanEveryMs, sync)
  }

  /** @throws MirrorError `BUCKET_*`, only if this replica has no copy */
  async get(): Promise<PrivateKey> {
    await this.#copyLoaded
    return this.#key ?? (await this.#sync())
  }

  async #loadCopy(): Promise<void> {
    const { records, log } = this.#parts
    try {
      const armored = await records.get(COPY)
      if (typeof armored !== 'string') return
      this.#key = await this.#decrypt(armored)
      this.#saved = armored
    } catch {
      log.warn("ignored this replica's copy of the signing key, because it cannot be read or decrypted")
    }
  }

  #sync(): Promise<PrivateKey> {
    return this.#syncs.run(TOPIC, async () => {
      await this.#copyLoaded
      const armored = await this.#updateRecord()
      if (armored === this.#saved && this.#key !== undefined) return this.#key
      this.#key = await this.#decrypt(armored)
      await this.#saveCopy(armored)
      return this.#key
    }).done
  }

  /** Creates the record if it is missing, and encrypts it again while `shared.key` is rotated. */
  async #updateRecord(): Promise<string> {
    const { records, keys, changes } = this.#parts.fleetStore
    let wasMissing = false
    const armored = await records.update(RECORD, z.string(), async (current) => {
      wasMissing = current === undefined
      if (current === undefined) return await this.#encrypt(this.#key ?? (await generateInHouseSigningKey()))
      return keys.isRotating ? await this.#encrypt(await this.#decrypt(current)) : undefined
    })
    // Other replicas may still sign with a key that the bucket has lost.
    if (wasMissing) await changes.announce(TOPIC, [TOPIC])
    return armored ?? ''
  }

  async #saveCopy(armored: string): Promise<void> {
    const { records, log } = this.#parts
    try {
      await records.put(COPY, armored)
      this.#saved = armored
    } catch (err) {
      log.warn({ err }, 'could not save a copy of the signing key, which a restart during a bucket outage needs')
    }
  }

  async #encrypt(privateKey: PrivateKey): Promise<string> {
    const { openpgp } = await loadOpenPgp()
    return (await openpgp.encryptKey({ privateKey, passphrase: this.#passphrases[0] })).armor()
  }

  async #decrypt(armoredKey: string): Promise<PrivateKey> {
    const { openpgp } = await loadOpenPgp()
    const privateKey = await openpgp.readPrivateKey({ armoredKey })
    return await openpgp.decryptKey({ privateKey, passphrase: [...this.#passphrases] }).catch((error: unknown) => {
      const record = `${RECORD.join('/')}.json`
      const message = `shared.key cannot decrypt ${record} in the bucket ${this.#parts.fleetStore.bucket.name}; add the previous key and restart, or delete the object`
      throw new MirrorError('BUCKET_RECORD_INVALID', message, { record }, error)
    })
  }

  get #passphrases() {
    return this.#parts.fleetStore.keys.derive('signing key')
  }
}
