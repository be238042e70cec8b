// A file of its own in the bundle, which `functions.ts` loads on first use.
export { parse } from 'yaml'
