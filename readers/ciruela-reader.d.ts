/** A version that stays open while it is read. */
export type Version = {
  /** Path of the directory, such as `/proc/self/fd/20`, until the function that got it has ended. */
  readonly path: string;
  /** Another one for each version, on this machine alone: for caches. */
  readonly id: string;
};

export type WatchOptions = {
  /** Gets the error of a version that could not be loaded. Without it the error goes to stderr. */
  readonly onError?: (error: unknown) => void;
};

export type Watching = {
  close(): void;
};

/** A file is missing because a newer version came and this one is being deleted. The next call reads the newer one. */
export declare class VersionGoneError extends Error {
  readonly code: "ERR_VERSION_GONE";
}

/**
 * Gives `use` the present version, and closes it when `use` has returned or its promise has ended.
 *
 * @param path  the local directory, such as `/srv/ciruela/site/current`
 * @returns what `use` returns
 * Throws what `use` throws, `VersionGoneError`, or `ENOENT` while there is no version.
 */
export declare function readVersion<T>(path: string, use: (version: Version) => T): T;

/**
 * Gives `tell` the present version before it returns, and then each new one that stays. A version that comes while `tell` works is
 * told when its promise has ended. While there is no version nothing is told. Keeps the process alive until it is closed.
 *
 * Throws what `tell` throws at the start, when the program has no good value yet. A promise that fails at the start goes to
 * `onError`, and is an unhandled rejection without that. Errors of later calls go to `onError`, and the next version is tried.
 */
export declare function watchVersions(
  path: string,
  tell: (version: Version) => unknown,
  options?: WatchOptions,
): Watching;
