/** Marks a diagnostic request, as from `doctor`. It does not count as a use, and is not put on the wanted list. */
export const DIAGNOSTIC_REQUEST_HEADER = 'Terramirror-Probe'
