/** A temporary directory for the work on one module. Disposing deletes it and everything in it. */
export interface TempWorkspace extends AsyncDisposable {
  /** Absolute. Nothing else uses this directory. */
  readonly path: string
  /**
   * Runs work that reads and writes here, and turns errors of the file system into `MirrorError`.
   * @throws MirrorError `STORAGE_FULL`, `STORAGE_FAILED`; whatever else `work` throws
   */
  run<T>(work: () => Promise<T>): Promise<T>
}

/** Creates temporary directories. If the process is killed, the next start deletes what is left of them. */
export interface TempWorkspaceFactory {
  /**
   * The caller disposes of it.
   * @throws MirrorError `STORAGE_FULL`, `STORAGE_FAILED`
   */
  create(): Promise<TempWorkspace>
}
