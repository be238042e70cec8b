/** Request header of `terramirror doctor`. With it, the download of a provider does not count as a use for eviction and prefetching. */
export const PROBE_HEADER = 'Terramirror-Probe'
