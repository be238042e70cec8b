import { mkdtemp, readFile } from 'node:fs/promises'
import { join, resolve } from 'node:path'
import { expect, test } from 'vitest'
import { freePort } from '../fixtures/free-port.ts'
import { readDocsCodeBlocks, SimulatedUserMachine } from './guide.ts'

/** Runs the container's commands on this machine. Like Docker's, its `run` returns before the mirror is ready. */
const DOCKER = `
docker() {
  case $1 in
    run) mkdir container; terramirror serve >container/log 2>&1 & ;;
    exec) shift 2; "\${@/#\\/data/data}" ;;
    stop) kill $!; wait $! ;;
    rm) rm -r container ;;
  esac
}
trap 'docker stop' EXIT
`

test("the manual's Docker commands work when they are pasted all at once", async () => {
  const [start, replace] = readDocsCodeBlocks('install.md', 'sh', 'Container image')
  const machine = await SimulatedUserMachine.create(resolve(await mkdtemp('docker')))
  const config = { listen: { port: await freePort() }, admin: { listen: { port: await freePort() } } }
  await machine.write('config.yaml', JSON.stringify(config))
  const output = await machine.run([DOCKER, start, replace, 'terramirror healthcheck'].join('\n'))
  const read = (file: string) => readFile(join(machine.home, file), 'utf8')
  expect(await read('terramirror-ca.pem')).toBe(await read('data/trust/ca.pem'))
  expect(output).toMatch(/^packages +0/m)
  expect(output).toContain(await read('data/state/admin-token'))
})
