import type { ChaosRun } from './chaos.ts'
import { pickRandomRequest } from './choices.ts'
import { damageRandomData } from './damage.ts'
import { assertDataDirectoryIntact } from './leaks.ts'
import type { ChaosStep } from './step.ts'

const MINUTE_MS = 60_000
const HOUR_MS = 60 * MINUTE_MS
/** To a mirror whose clock is behind, signatures are from the future. Up to a day of that is tolerated. */
const FARTHEST_BEHIND_MS = -12 * HOUR_MS

/** What happens to the mirror, its clock and its disk. */
export const MIRROR_CHAOS_STEPS: Readonly<Record<string, ChaosStep>> = {
  'clock goes on by seconds': { weight: 15, run: (chaos) => shiftMirrorClock(chaos, 1_000 * chaos.random.int(5, 60)) },
  'clock goes on by minutes': {
    weight: 25,
    run: (chaos) => shiftMirrorClock(chaos, MINUTE_MS * chaos.random.int(1, 12)),
  },
  'clock goes on by hours': { weight: 8, run: (chaos) => shiftMirrorClock(chaos, HOUR_MS * chaos.random.int(1, 30)) },
  'clock is set back by minutes': {
    weight: 6,
    run: (chaos) => shiftMirrorClock(chaos, -MINUTE_MS * chaos.random.int(1, 12)),
  },
  'clock is set back by hours': {
    weight: 4,
    run: (chaos) => shiftMirrorClock(chaos, -HOUR_MS * chaos.random.int(1, 9)),
  },
  restart: { weight: 4, run: restart },
  'restart over damage': { weight: 4, run: restartOverDamage },
  'kill -9': { weight: 5, run: kill },
  'kill -9 during a burst': { weight: 3, run: killDuringBurst },
  'damage while it runs': { weight: 10, run: damageNow },
  'disk fault': { weight: 8, storm: true, run: breakDisk },
  'disk works again': { weight: 20, storm: true, run: repairDisk },
  'sealed for a while': { weight: 2, run: seal },
}

/** Sets the clock forward, or back. */
export async function shiftMirrorClock(chaos: ChaosRun, byMs: number): Promise<void> {
  const { timeline } = chaos.world
  const aheadMs = Math.max(FARTHEST_BEHIND_MS, timeline.aheadMs + byMs)
  chaos.log(`the clock moves by ${Math.round((aheadMs - timeline.aheadMs) / 1_000)} s`)
  await timeline.set(aheadMs, () => chaos.mirror.setClock(aheadMs))
}

async function restart(chaos: ChaosRun): Promise<void> {
  chaos.log(`restart in good order, ${chaos.pending} questions under way`)
  await chaos.mirror.stop()
  await assertDataDirectoryIntact(chaos)
  await start(chaos)
}

async function restartOverDamage(chaos: ChaosRun): Promise<void> {
  await chaos.drain()
  chaos.log('restart, with damage in between')
  await chaos.mirror.stop()
  for (let count = chaos.random.int(1, 4); count > 0; count -= 1) await damageRandomData(chaos)
  await start(chaos)
}

async function kill(chaos: ChaosRun): Promise<void> {
  chaos.log(`kill -9, ${chaos.pending} questions under way`)
  await chaos.mirror.kill()
  await start(chaos)
}

async function killDuringBurst(chaos: ChaosRun): Promise<void> {
  const { random, mirror } = chaos
  for (let count = random.int(3, 8); count > 0; count -= 1) {
    await chaos.requestAndCheck(pickRandomRequest(chaos, random.pick(['document', 'archive'])), { background: true })
  }
  const afterMs = random.int(0, 80)
  chaos.log(`kill -9 after ${afterMs} ms`)
  await new Promise((resolve) => setTimeout(resolve, afterMs))
  await mirror.kill()
  await start(chaos)
}

async function damageNow(chaos: ChaosRun): Promise<void> {
  await chaos.drain()
  await damageRandomData(chaos)
}

async function breakDisk(chaos: ChaosRun): Promise<void> {
  const { random, mirror } = chaos
  const kind = random.weighted({ full: 60, unwritable: 20, unreadable: 20 })
  const bytesLeft = random.pick([0, 500, 5_000, 50_000, 500_000])
  chaos.log(`the disk is ${kind}${kind === 'full' ? ` after ${bytesLeft} bytes` : ''}`)
  await mirror.setDisk(kind === 'full' ? { kind, bytesLeft } : { kind })
}

async function repairDisk(chaos: ChaosRun): Promise<void> {
  chaos.log('the disk works again')
  await chaos.mirror.setDisk({ kind: 'none' })
}

/** Restarts in sealed mode on the same directory, and checks that no origin is contacted. */
async function seal(chaos: ChaosRun): Promise<void> {
  const { mirror, world, random } = chaos
  await chaos.drain()
  chaos.log('sealed for a while')
  await mirror.stop()
  const before = world.origin.connections
  await start(chaos, true)
  for (let count = random.int(10, 30); count > 0; count -= 1) {
    await chaos.requestAndCheck(pickRandomRequest(chaos, random.pick(['index', 'document', 'archive'])))
  }
  if (world.origin.connections !== before) chaos.fail('a sealed mirror has connected to an origin')
  await mirror.stop()
  await start(chaos)
}

function start(chaos: ChaosRun, sealed = false): Promise<void> {
  return chaos.mirror.start({ sealed, aheadMs: chaos.world.timeline.aheadMs })
}
