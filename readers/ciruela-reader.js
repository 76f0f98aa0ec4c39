// @ts-check
/**
 * Reads a directory that Ciruela replaces as a whole: all files of one request are of one version. It has no dependencies:
 * import `ciruela/reader`, or copy this file as `ciruela-reader.mjs`, and its types as `ciruela-reader.d.mts`: these names work in
 * CommonJS projects, too. How to use it: `docs/applications.md`.
 */
import { closeSync, constants, existsSync, fstatSync, openSync, statSync, watch } from "node:fs";
import { constants as osConstants } from "node:os";
import { basename, dirname, resolve } from "node:path";

/** @typedef {import("./ciruela-reader.js").Version} Version */
/** @typedef {{ readonly fd: number, readonly version: Version }} Opened */

/** The system may lose events, and the folder above may be replaced: so the path is also checked at this interval. */
const CHECK_MS = 1_000;
/** A path below a descriptor stays in its directory when that loses its name. */
const DESCRIPTORS = "/proc/self/fd";
/** What a program gets for a file of a version that is being deleted. */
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
  const place = resolve(path); // the program may change its working directory
  const folder = createFolderWatch(place, () => check(false));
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
      folder.follow(); // before the version is opened: a later one is an event
      opened = openVersion(place);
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
      result = useVersion(place, opened, tell);
    } catch (error) {
      return failed(error, isFirst);
    }
    if (isPromise(result)) result.then(ended, (error) => failed(error, isFirst && onError === undefined));
    else ended();
  }

  function ended() {
    isTelling = false;
    check(false); // for a version that came meanwhile
  }

  /** @type {(error: unknown, isThrown: boolean) => void} */
  function failed(error, isThrown) {
    isTelling = false; // also when this throws
    if (error instanceof VersionGoneError) return ended();
    if (isThrown) throw error;
    if (onError === undefined) console.error("%s: %s:", place, NOT_LOADED, error);
    else onError(error);
    ended();
  }

  const timer = setInterval(check, CHECK_MS, false);
  const close = () => {
    isClosed = true;
    clearInterval(timer);
    folder.close();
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
 * Events of the folder above a path. A watch stays with the folder that it was made for, so another folder of that name needs
 * another watch.
 *
 * @param {string} place
 * @param {() => void} changed
 */
function createFolderWatch(place, changed) {
  const [above, name] = [dirname(place), basename(place)];
  /** @type {string | null} */
  let watched = null;
  /** @type {import("node:fs").FSWatcher | null} */
  let watcher = null;
  return {
    follow() {
      const stat = statSync(above, { bigint: true, throwIfNoEntry: false });
      const folder = stat === undefined ? null : `${stat.dev}:${stat.ino}:${stat.birthtimeNs}`;
      if (folder === watched) return;
      watcher?.close();
      watcher = null;
      watched = folder;
      if (folder === null) return;
      try {
        watcher = watch(above, (_, file) => {
          if (file === null || file === name) changed();
        });
        watcher.on("error", () => {
          watched = null;
        });
      } catch {
        // The system allows no further watch: the interval finds new versions.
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
  return new VersionGoneError(`${path}: this version was replaced, and one of its files is missing: ${advice}`, {
    cause,
  });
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
    // Linux releases the descriptor in any case, and nothing was written through it.
  }
}

/** @type {(value: unknown) => value is Promise<unknown>} */
function isPromise(value) {
  return typeof value === "object" && value !== null && "then" in value && typeof value.then === "function";
}
