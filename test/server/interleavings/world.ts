import { tmpdir } from 'node:os'
import { loadConfig } from '../../../src/config/load.ts'
import type { Config } from '../../../src/config/schema.ts'
import type { ItemKind } from '../../../src/terraform/protocol/item-address.ts'
import { StillClock } from '../mirror/parts-fixture.ts'
import { createMemoryBucket } from '../store/memory/memory-bucket.ts'
import { HOST, Origin } from './origin.ts'
import { Disk, type Replica, type Surroundings, startReplica } from './replica.ts'
import { Scheduler } from './scheduler.ts'

export interface Setup {
  readonly kind: ItemKind
  readonly isInHouse?: boolean
  /** How many replicas share a bucket. Undefined for a mirror without one. */
  readonly replicas?: 1 | 2
}

/** An origin, and one mirror or two replicas. */
export class World implements Surroundings, AsyncDisposable {
  readonly scheduler = new Scheduler()
  readonly origin = new Origin()
  readonly bucket = createMemoryBucket()
  readonly clock = new StillClock()
  readonly now = this.clock.now
  readonly replicas: Replica[] = []
  readonly setup: Setup
  readonly config: Config

  private constructor(setup: Setup, config: Config) {
    this.setup = setup
    this.config = config
  }

  static async open(setup: Setup): Promise<World> {
    const config = configs.get(setup) ?? (await configure(setup))
    configs.set(setup, config)
    const world = new World(setup, config)
    await world.origin.publish()
    for (const disk of setup.replicas === 2 ? [new Disk(), new Disk()] : [new Disk()]) {
      world.replicas.push(await startReplica(disk, world))
    }
    for (const { mirror } of world.replicas) await mirror.sharedStore?.changes.poll()
    return world
  }

  get first(): Replica {
    return this.replicas[0] as Replica
  }

  /** The first one, unless there are two. */
  get last(): Replica {
    return this.replicas.at(-1) as Replica
  }

  async restart(replica: Replica): Promise<void> {
    await replica.stop()
    // Instead of waiting for `shared.takeoverAfter`.
    for await (const { name } of this.bucket.list('leases/')) await this.bucket.delete(name)
    this.replicas[this.replicas.indexOf(replica)] = await startReplica(replica.disk, this)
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

const configs = new Map<Setup, Config>()

async function configure({ isInHouse, replicas }: Setup): Promise<Config> {
  const origin = { verification: { signatures: 'whenListed' }, ...(isInHouse && { filesystem: './in-house' }) }
  const set = [`origins=${JSON.stringify({ [HOST]: origin })}`]
  if (replicas) set.push('shared.bucket=fleet', `shared.key=${'0123456789abcdef'.repeat(3)}`)
  return await loadConfig({ set, cwd: `${tmpdir()}/interleavings`, env: {} })
}
