import { execSync } from 'node:child_process'
import { appendFileSync, existsSync, lstatSync, readdirSync, realpathSync, renameSync, unlinkSync } from 'node:fs'
import { join } from 'node:path'

/*
 * npm's `prepare` script: builds the program in a clone, and first installs the build tools if npm has not. It is
 * JavaScript, because it starts with the user's Node.js. See docs/internals/adr/0001-node-24-from-npm.md.
 */

const { npm_config_global: _global, npm_config_location: _location, ...env } = process.env

/**
 * Before npm packs a git dependency, it runs `npm install` in the clone. That command inherits `--global` (npm/cli#8440),
 * so it installs no tools, and links the temporary clone in place of the directory that the outer npm is about to fill.
 * @returns whether that is what called this script; the outer npm then calls it again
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

function run(step, command) {
  const line = `terramirror: ${step}\n`
  if (env.npm_config_loglevel !== 'silent') process.stderr.write(line)
  // While it installs a dependency, npm hides the output of scripts.
  if (env.npm_command === 'install' && !process.stderr.isTTY && existsSync('/dev/tty')) {
    try {
      appendFileSync('/dev/tty', `\r${line}`)
    } catch {
      // There is no terminal.
    }
  }
  // Standard output is for the result of `npm pack`.
  execSync(command, { env, stdio: ['ignore', 2, 2] })
}

if (!undoGlobalLink()) {
  const options = '--ignore-scripts --loglevel=error --no-dry-run'
  if (!existsSync('node_modules'))
    run(
      'installing the build tools, which can take a minute',
      `npm ci ${options} --include=dev --include=optional --no-audit --no-fund`,
    )
  // npm 10 removes the link to the Node.js that it has installed.
  if (!existsSync('node_modules/.bin/node')) execSync(`npm rebuild ${options}`, { env })
  run('building the program', 'npm run --silent build')
}
