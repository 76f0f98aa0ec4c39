// @ts-check
/**
 * Reads a directory that Ciruela replaces atomically, so that all files of one request come from the same version. It
 * has no dependencies. Import `ciruela/reader`, or copy this file as `ciruela-reader.mjs` and its types as
 * `ciruela-reader.d.mts`; those names also work in CommonJS projects. See `docs/applications.md` for usage.
 */
import { closeSync, constants, existsSync, fstatSync, openSync, statSync, watch } from "node:fs";
import { constants as osConstants } from "node:os";
import { basename, dirname, resolve } from "node:path";

/** @typedef {import("./ciruela-reader.js").Version} Version */
/** @typedef {{ readonly fd: number, readonly version: Version }} Opened */

/** Polling interval. We poll as well as watch, because events can be lost and the parent directory can be replaced. */
const CHECK_MS = 1_000;
/** A path through an open descriptor keeps referring to the same directory after that directory is renamed. */
const DESCRIPTORS = "/proc/self/fd";
/** The errors that reading a file can return while its version is being deleted. */
const MISSING = ["ENOENT", "ENOTDIR", "ESTALE"];
const NOT_LOADED = "this version was not loaded, and the next one will be tried";

export class VersionGoneError extends Error {
  /** @override */
  name = "VersionGoneError";
  code = "ERR_VERSION_GONE";
}

/** @type {typeof import("./ciruela-reader.js").readVersion} */
export function readVersion(path, use) {
  return useVersion(path, openVersion(path), use);
}

/** @type {typeof import("./ciruela-reader.js").watchVersions} */
export function watchVersions(path, tell, { onError } = {}) {
  const absolutePath = resolve(path); // The application may change its working directory later.
  const parentWatch = createParentWatch(absolutePath, () => check(false));
  /** @type {string | null} */
  let told = null;
  let isTelling = false;
  let isClosed = false;

  /** @param {boolean} isFirst */
  function check(isFirst) {
    if (isClosed || isTelling) return;
    /** @type {Opened} */
    let opened;
    try {
      parentWatch.follow(); // Watch before opening, so that no later version is missed.
      opened = openVersion(absolutePath);
    } catch (error) {
      if (isFirst && !isMissing(error)) throw error;
      return;
    }
    if (opened.version.id === told) return closeDirectory(opened.fd);
    told = opened.version.id;
    isTelling = true;
    /** @type {unknown} */
    let result;
    try {
      result = useVersion(absolutePath, opened, tell);
    } catch (error) {
      return failed(error, isFirst);
    }
    if (isPromise(result)) result.then(ended, (error) => failed(error, isFirst && onError === undefined));
    else ended();
  }

  function ended() {
    isTelling = false;
    check(false); // A new version may have arrived meanwhile.
  }

  /** @type {(error: unknown, isThrown: boolean) => void} */
  function failed(error, isThrown) {
    isTelling = false; // Reset first, since this function may throw.
    if (error instanceof VersionGoneError) return ended();
    if (isThrown) throw error;
    if (onError === undefined) console.error("%s: %s:", absolutePath, NOT_LOADED, error);
    else onError(error);
    ended();
  }

  const timer = setInterval(check, CHECK_MS, false);
  const close = () => {
    isClosed = true;
    clearInterval(timer);
    parentWatch.close();
  };
  try {
    check(true);
  } catch (error) {
    close();
    throw error;
  }
  return { close };
}

/**
 * Watches the parent directory of a path. A watch is tied to an inode, so it must be recreated if the parent is
 * replaced.
 *
 * @param {string} absolutePath
 * @param {() => void} changed
 */
function createParentWatch(absolutePath, changed) {
  const [parent, name] = [dirname(absolutePath), basename(absolutePath)];
  /** @type {string | null} */
  let watched = null;
  /** @type {import("node:fs").FSWatcher | null} */
  let watcher = null;
  return {
    follow() {
      const stat = statSync(parent, { bigint: true, throwIfNoEntry: false });
      const parentId = stat === undefined ? null : `${stat.dev}:${stat.ino}:${stat.birthtimeNs}`;
      if (parentId === watched) return;
      watcher?.close();
      watcher = null;
      watched = parentId;
      if (parentId === null) return;
      try {
        watcher = watch(parent, (_, file) => {
          if (file === null || file === name) changed();
        });
        watcher.on("error", () => {
          watched = null;
        });
      } catch {
        // The inotify limit is reached. Polling still finds new versions.
      }
    },
    close: () => watcher?.close(),
  };
}

/**
 * @param {string} path
 * @returns {Opened}
 */
function openVersion(path) {
  const fd = openSync(path, constants.O_RDONLY | constants.O_DIRECTORY);
  try {
    const id = idOf(fstatSync(fd, { bigint: true }));
    return { fd, version: { path: existsSync(DESCRIPTORS) ? `${DESCRIPTORS}/${fd}` : path, id } };
  } catch (error) {
    closeDirectory(fd);
    throw error;
  }
}

/**
 * @template T
 * @param {string} path
 * @param {Opened} opened
 * @param {(version: Version) => T} use
 * @returns {T}
 */
function useVersion(path, { fd, version }, use) {
  /** @type {(error: unknown) => never} */
  const fail = (error) => {
    closeDirectory(fd);
    throw isMissing(error) && isReplaced(path, version) ? gone(path, error) : error;
  };
  /** @type {T} */
  let result;
  try {
    result = use(version);
  } catch (error) {
    return fail(error);
  }
  if (isPromise(result)) {
    const closed = result.then((value) => {
      closeDirectory(fd);
      return value;
    }, fail);
    return /** @type {T} */ (closed);
  }
  closeDirectory(fd);
  return result;
}

/** @type {(path: string, version: Version) => boolean} */
function isReplaced(path, version) {
  const stat = statSync(path, { bigint: true, throwIfNoEntry: false });
  return stat === undefined || idOf(stat) !== version.id;
}

/** @type {(path: string, cause: unknown) => VersionGoneError} */
function gone(path, cause) {
  const advice = "retry the read, and set the server's --keep-replaced to longer than your slowest request";
  return new VersionGoneError(
    `${path}: this version was replaced, and one of its files is missing: ${advice}`,
    {
      cause,
    },
  );
}

/** @type {(stat: import("node:fs").BigIntStats) => string} */
function idOf({ dev, ino, mtimeNs }) {
  return `${dev}:${ino}:${mtimeNs}`;
}

/** @type {(error: unknown) => boolean} */
function isMissing(error) {
  if (!(error instanceof Error)) return false;
  // Node has no name for ESTALE, and reports it with the code UNKNOWN.
  if ("errno" in error && error.errno === -osConstants.errno.ESTALE) return true;
  return "code" in error && MISSING.includes(String(error.code));
}

/** @type {(fd: number) => void} */
function closeDirectory(fd) {
  try {
    closeSync(fd);
  } catch {
    // Safe to ignore: Linux releases the descriptor anyway, and we never wrote through it.
  }
}

/** @type {(value: unknown) => value is Promise<unknown>} */
function isPromise(value) {
  return typeof value === "object" && value !== null && "then" in value && typeof value.then === "function";
}
