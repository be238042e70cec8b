import { spawnSync } from 'node:child_process'
import { appendFileSync, existsSync, lstatSync, readdirSync, realpathSync, renameSync, unlinkSync } from 'node:fs'
import { join } from 'node:path'

/*
 * npm's `prepare` and `prestart` scripts: builds the program in a clone, and first installs the build tools if npm has
 * not, as with NODE_ENV=production or --omit=dev. It is JavaScript, because it starts with the user's Node.js.
 * See docs/internals/adr/0001-node-24-from-npm.md.
 */

const OLDEST_NODE = 24

const { npm_config_global: _global, npm_config_location: _location, ...env } = process.env
// npm 11 exports this setting of ~/.npmrc to scripts, but `npm ci` rejects it as a variable (npm/cli#9912).
delete env.npm_config_allow_scripts

/**
 * Before npm packs a git dependency, it runs `npm install` in the clone. That command inherits `--global`
 * (npm/cli#8440), so it installs no tools, and links the temporary clone in place of the directory that the outer npm
 * is about to fill.
 * @returns whether that inner command called this script. If so, the outer npm calls it again.
 */
function undoGlobalLink() {
  if (!env._PACOTE_NO_PREPARE_) return false
  const modules = join(env.npm_config_global_prefix ?? '', process.platform === 'win32' ? '' : 'lib', 'node_modules')
  const link = join(modules, 'terramirror')
  if (!existsSync(link) || !lstatSync(link).isSymbolicLink() || realpathSync(link) !== realpathSync('.')) return false
  unlinkSync(link)
  const displaced = readdirSync(modules).find((name) => /^\.terramirror-\w{8}$/.test(name))
  if (displaced !== undefined) renameSync(join(modules, displaced), link)
  return true
}

function printNotice(message) {
  const line = `terramirror: ${message}\n`
  if (env.npm_config_loglevel !== 'silent') process.stderr.write(line)
  // While it installs a dependency, npm hides the output of scripts.
  if (env.npm_command === 'install' && !process.stderr.isTTY && existsSync('/dev/tty')) {
    try {
      appendFileSync('/dev/tty', `\r${line}`)
    } catch {
      // There is no terminal.
    }
  }
}

/** A command that fails has printed its own error, so a stack trace from here would only bury it. */
function run(command) {
  // Standard output is for the result of `npm pack`.
  const { status } = spawnSync(command, { env, shell: true, stdio: ['ignore', 2, 2] })
  if (status !== 0) process.exit(status ?? 1)
}

/** Checks the Node.js that npm scripts get, which may have been installed after this process started. */
function checkNode() {
  const { stdout } = spawnSync('node -p process.versions.node', { env, shell: true, encoding: 'utf8' })
  if (!(Number.parseInt(stdout, 10) >= OLDEST_NODE)) {
    const remedy = `install Node.js ${OLDEST_NODE} or newer from https://nodejs.org and run this command again`
    process.stderr.write(`terramirror: Node.js ${process.versions.node} is too old on this system, so ${remedy}.\n`)
    process.exit(1)
  }
  const nodeOfNpm = Number(/\bnode\/v(\d+)/.exec(env.npm_config_user_agent ?? '')?.[1])
  if (nodeOfNpm < OLDEST_NODE && ['ci', 'install'].includes(env.npm_command))
    printNotice(`you can ignore npm's EBADENGINE warnings, because Terramirror runs on its own Node.js ${OLDEST_NODE}`)
}

if (!undoGlobalLink()) {
  const options = '--ignore-scripts --loglevel=error --no-dry-run'
  if (!existsSync('node_modules/rolldown')) {
    printNotice('installing the build tools, which can take a minute')
    // `npm ci` deletes the installed packages first, so its failure would break a program that is already built.
    const install = existsSync('node_modules') ? 'install --no-save' : 'ci'
    run(`npm ${install} ${options} --include=dev --include=optional --no-audit --no-fund`)
  }
  // npm 10 removes the link to the Node.js that it has installed.
  if (existsSync(`node_modules/node-linux-${process.arch}`) && !existsSync('node_modules/.bin/node'))
    run(`npm rebuild ${options}`)
  checkNode()
  printNotice('building the program')
  run('npm run --silent build')
}
