import { tmpdir } from 'node:os'
import { loadConfig } from '../../../src/config/load.ts'
import type { Config } from '../../../src/config/schema.ts'
import type { ItemKind } from '../../../src/terraform/protocol/item-address.ts'
import { ManualClock } from '../mirror/parts-fixture.ts'
import { createMemoryBucket } from '../store/memory/memory-bucket.ts'
import { InMemoryOrigin, ORIGIN_HOST } from './origin.ts'
import { InMemoryDisk, type InMemoryReplica, type ReplicaEnvironment, startInMemoryReplica } from './replica.ts'
import { InterleavingScheduler } from './scheduler.ts'

export interface InterleavingSetup {
  readonly kind: ItemKind
  readonly isInHouse?: boolean
  /** How many replicas share a bucket. Undefined for a mirror without one. */
  readonly replicas?: 1 | 2
  /** Further settings, as for `--set`. */
  readonly settings?: readonly string[]
}

/** An origin, and one mirror or two replicas. */
export class InterleavingEnvironment implements ReplicaEnvironment, AsyncDisposable {
  readonly scheduler = new InterleavingScheduler()
  readonly origin = new InMemoryOrigin()
  readonly bucket = createMemoryBucket()
  readonly clock = new ManualClock()
  readonly now = this.clock.now
  readonly replicas: InMemoryReplica[] = []
  readonly setup: InterleavingSetup
  readonly config: Config

  private constructor(setup: InterleavingSetup, config: Config) {
    this.setup = setup
    this.config = config
  }

  static async open(setup: InterleavingSetup): Promise<InterleavingEnvironment> {
    const config = configs.get(setup) ?? (await configure(setup))
    configs.set(setup, config)
    const world = new InterleavingEnvironment(setup, config)
    await world.origin.publish()
    for (const disk of setup.replicas === 2 ? [new InMemoryDisk(), new InMemoryDisk()] : [new InMemoryDisk()]) {
      world.replicas.push(await startInMemoryReplica(disk, world))
    }
    for (const { mirror } of world.replicas) await mirror.fleetStore?.changes.poll()
    return world
  }

  get first(): InMemoryReplica {
    return this.replicas[0] as InMemoryReplica
  }

  /** The first one, unless there are two. */
  get last(): InMemoryReplica {
    return this.replicas.at(-1) as InMemoryReplica
  }

  async restart(replica: InMemoryReplica): Promise<void> {
    await replica.stop()
    // Instead of waiting for `shared.takeoverAfter`.
    for await (const { name } of this.bucket.list('leases/')) await this.bucket.delete(name)
    this.replicas[this.replicas.indexOf(replica)] = await startInMemoryReplica(replica.disk, this)
  }

  /** Lets the running replicas finish their background work, and learn what the others have done. */
  async converge(): Promise<void> {
    await this.scheduler.settle()
    const running = this.replicas.filter(({ process }) => !process.hasCrashed)
    for (const replica of this.setup.replicas ? [...running, ...running] : running) await replica.catchUp()
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const replica of this.replicas) await replica.stop()
  }
}

const configs = new Map<InterleavingSetup, Config>()

async function configure({ isInHouse, replicas, settings = [] }: InterleavingSetup): Promise<Config> {
  const origin = { verification: { signatures: 'whenListed' }, ...(isInHouse && { filesystem: './in-house' }) }
  const set = [`origins=${JSON.stringify({ [ORIGIN_HOST]: origin })}`, ...settings]
  if (replicas) set.push('shared.bucket=fleet', `shared.key=${'0123456789abcdef'.repeat(3)}`)
  return await loadConfig({ set, cwd: `${tmpdir()}/interleavings`, env: {} })
}
