// A file of its own in the bundle, which `regex.ts` loads on first use.
export { RE2JS, RE2JSSyntaxException } from 're2js'
