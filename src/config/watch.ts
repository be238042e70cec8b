import { readFile } from 'node:fs/promises'
import { setTimeout as sleep } from 'node:timers/promises'

const POLL_INTERVAL_MS = 500

/**
 * Calls `onChange` whenever the file's content changes, until `signal` fires. It polls, because editors and Kubernetes
 * replace files and links in ways that file events miss. New content must be seen twice in a row. An empty or missing
 * file is probably being written, and is ignored. Never rejects, unless `onChange` does.
 */
export async function watchConfigFile(
  { path, text: loaded }: { path: string; text: string },
  onChange: (text: string) => Promise<void>,
  signal: AbortSignal,
): Promise<void> {
  let [applied, seen] = [loaded, loaded]
  while (await sleep(POLL_INTERVAL_MS, true, { signal, ref: false }).catch(() => false)) {
    const text = await readFile(path, 'utf8').catch(() => '')
    const isNew = text === seen && text !== applied && text.trim() !== ''
    seen = text
    if (!isNew) continue
    applied = text
    await onChange(text)
  }
}

/** True if the file ends with YAML's end marker `...`, which proves that it was not cut off. */
export function hasYamlEndMarker(text: string): boolean {
  return text.trimEnd().endsWith('\n...')
}
