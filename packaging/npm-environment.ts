/**
 * The environment for an `npm ci` inside an npm script. npm 11 exports `allow-scripts` from `~/.npmrc` to scripts, but
 * rejects it as a variable (npm/cli#9912).
 */
export function createNestedNpmEnv(env: NodeJS.ProcessEnv): NodeJS.ProcessEnv {
  return { ...env, npm_config_allow_scripts: undefined }
}
