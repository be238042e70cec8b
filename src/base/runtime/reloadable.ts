/** A value that a reload of the configuration can change. Call it for each use, and do not keep the result. */
export type Reloadable<T> = () => T
