/** One version of a deployed directory, which is held open while you read it. */
export type Version = {
  /**
   * Path of the directory, such as `/proc/self/fd/20`. It is valid only until your callback has finished. Later versions reuse it, so do
   * not pass it to `require`, `import` or anything else that caches by file name.
   */
  readonly path: string;
  /** Identifies the version on this machine only. Use it as a cache key. */
  readonly id: string;
};

export type WatchOptions = {
  /** Receives the error if a version cannot be loaded. By default, the error is printed to stderr. */
  readonly onError?: (error: unknown) => void;
};

export type Watching = {
  close(): void;
};

/**
 * Thrown when a file is missing because its version was replaced and is being deleted. Retry to read the new version.
 */
export declare class VersionGoneError extends Error {
  readonly code: "ERR_VERSION_GONE";
}

/**
 * Calls `use` with the current version, and closes the version when `use` returns or its promise settles.
 *
 * Rethrows any error from `use`. Also throws `VersionGoneError`, or `ENOENT` if no version has been deployed yet.
 *
 * @param path  the local directory, such as `/srv/ciruela/site/current`
 * @returns the result of `use`
 */
export declare function readVersion<T>(path: string, use: (version: Version) => T): T;

/**
 * Calls `tell` with the current version before returning, and then with each new version, skipping any that has already
 * been replaced. A version that arrives while `tell` is running is delivered after its promise settles. `tell` is not
 * called while there is no version. The watcher keeps the process alive until it is closed.
 *
 * If the first call to `tell` throws, so does this function, because the application has no good value yet. If the
 * first call's promise rejects, the error goes to `onError`, or is an unhandled rejection if that is not set. Errors
 * from later calls go to `onError`, and the next version is tried.
 */
export declare function watchVersions(
  path: string,
  tell: (version: Version) => unknown,
  options?: WatchOptions,
): Watching;
