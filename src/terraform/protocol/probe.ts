/** Marks a request that no client needs, such as those of `doctor`. It does not count as a use, and is not put on the wanted list. */
export const PROBE_HEADER = 'Terramirror-Probe'
