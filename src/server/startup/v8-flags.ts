/** V8 flags that reduce a server's memory use in Node.js 24. Other versions may not know them. */
const SERVER_V8_FLAGS = [
  // V8 frees dead buffers when they add up to twice this size. By default, each thread collects 64 MB of them.
  '--scavenger-max-new-space-capacity-mb=1',
  // Optimizing the HTTP parser of undici, which is WebAssembly, takes 12 MB for good and makes no download faster.
  '--no-wasm-dynamic-tiering',
  '--no-wasm-tier-up',
  // The young generation is small. On a busy machine, waiting for other threads takes longer than collecting it.
  '--no-parallel-scavenge',
  '--no-concurrent-array-buffer-sweeping',
  // On a machine with much memory, V8 otherwise lets the heap grow to four times what is in use.
  '--heap-growing-percent=50',
]

/** Call it after startup, because V8 then rejects the precompiled code of Node.js modules that are not loaded yet. */
export function applyLowMemoryV8Flags(): void {
  if (!process.versions.node.startsWith('24.')) return
  process.getBuiltinModule('node:v8').setFlagsFromString(SERVER_V8_FLAGS.join(' '))
}
