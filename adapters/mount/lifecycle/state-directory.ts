/**
 * The per-user state directory of a mount. It records the process that serves the mount, the index of the mounted
 * version, and the changes that have not been uploaded yet. It outlives both the process and the mount for as long as
 * there are changes.
 *
 * Other releases read these files too, so their names and fields are frozen.
 */
import { createHash } from "node:crypto";
import {
  existsSync,
  readdirSync,
  readFileSync,
  readlinkSync,
  realpathSync,
  renameSync,
  rmSync,
  writeFileSync,
} from "node:fs";
import { homedir } from "node:os";
import { basename, dirname, isAbsolute, join, resolve } from "node:path";
import type { ImageId, VPath } from "../../../kernel/core/model/ids.ts";
import { removeRecursively, removeQuietly } from "../../disk/remove-directory.ts";
import { tryOr } from "../../process/io/os-error.ts";
import { readUtf8, writeUtf8 } from "../../process/io/utf8-file.ts";
import { CONTROL_SOCKET_NAME } from "./control-socket.ts";
import { type StateDirectoryLock, openStateLock } from "./state-lock.ts";
import { openUploadLog, type UploadLog } from "../commit/upload-log.ts";
import { readJournal } from "../tree/journal/journal.ts";

/**
 * The content of mount.json: everything that a later command needs to read the same version and upload changes to it.
 */
export type MountRecord = {
  readonly format: 1;
  /** Absolute path of the mount point. */
  readonly directory: string;
  readonly path: VPath;
  readonly image: ImageId;
  /** Time of the version's latest signature in milliseconds since the Unix epoch, or null if no server reported one. */
  readonly signedMs: number | null;
  /**
   * The base64 signatures made at `signedMs`, which a commit must still check against the user's trusted keys. Absent
   * if trust is already established: this machine signed the version, or `--trusted-keys` accepted it.
   */
  readonly unproved?: readonly string[] | undefined;
  readonly entryPoints: readonly string[];
  /** Servers that host the directory, besides the entry points. */
  readonly others?: readonly string[] | undefined;
  readonly port: number;
  /** The value of `--proxy`, unless it contains credentials. */
  readonly proxy?: string | undefined;
  /** The value of `--redo`: how many times the changes may be reapplied on top of a newer version. */
  readonly redo?: number | undefined;
  /**
   * This and the next three fields hold the values of `--cluster`, `-i`, `-k` and `--trusted-keys`. File paths are
   * absolute.
   */
  readonly cluster: string | null;
  readonly identityFiles: readonly string[];
  readonly identityVariables: readonly string[];
  readonly trustedKeys: string | null;
  /** The value of `--environment`. */
  readonly environment?: string | undefined;
  readonly isWritable: boolean;
  /** If true, only an explicit `ciruela mount commit` uploads changes. */
  readonly isCommitOnly?: boolean | undefined;
  /** The value of `--cache-size`. */
  readonly cacheBytes?: number | undefined;
  readonly pid: number;
};

/** The content of kept.json: the reason why changes were kept locally instead of being uploaded at unmount. */
export type KeepReason = { readonly reason: string; readonly message: string };

export type MountStateDirectory = StateDirectoryLock & {
  readonly path: string;
  /** Path of the changes directory, to pass to `createOverlayTree`. */
  readonly changes: string;
  /** Log of the attempts to upload these changes. */
  readonly uploadLog: UploadLog;
  /** Path of the log file, which receives the process's output after it detaches from the terminal. */
  readonly log: string;
  /** Path of the file with the warnings of a background upload that no command has printed yet. */
  readonly warnings: string;
  read(): { readonly record: MountRecord; readonly text: Uint8Array } | null;
  /**
   * Writes a new record and index to temporary files, and returns a function that activates them. The second step needs
   * no further disk space.
   * @param text  the index as the server sent it
   */
  prepare(record: MountRecord, text: Uint8Array): () => void;
  /** Records why the changes were kept locally, or clears the reason if `reason` is null. */
  writeKeepReason(reason: KeepReason | null): void;
  readKeepReason(): KeepReason | null;
  remove(): void;
  /** Removes the state of a mount that has no changes, but keeps its log and its warnings. */
  removeAllButMessages(): void;
  /** Returns true if the control socket exists, as it does while a process serves the mount. */
  isMounted(): boolean;
};

const NAME_DIGITS = 16;
const [RECORD_FILE, INDEX_FILE, KEEP_REASON_FILE] = ["mount.json", "index", "kept.json"] as const;
/** Suffix of a state directory that is being deleted. */
const DELETED_SUFFIX = ".gone";
/** Suffix of temporary files that will replace the current ones. */
const NEW_SUFFIX = ".new";

/**
 * Returns the parent of all state directories, or null if the user has neither a home directory nor `XDG_STATE_HOME`.
 */
function mountsDirectory(): string | null {
  const { XDG_STATE_HOME: stateHome = "" } = process.env;
  const state = isAbsolute(stateHome) ? stateHome : join(tryOr("", homedir), ".local", "state");
  return isAbsolute(state) ? join(state, "ciruela", "mounts") : null;
}

const LINKS_MAX = 40; // The same symbolic link limit as in Linux.

/**
 * Returns the canonical path of a mount point, on which all processes agree. The mount may be dead, so we only resolve
 * its parent and read it as a link, neither of which sends a request to the mount.
 */
export function canonicalMountPoint(directory: string): string {
  let path = resolve(directory);
  for (let links = 0; links < LINKS_MAX; links++) {
    try {
      path = join(realpathSync(dirname(path)), basename(path));
    } catch {
      return path; // The parent directory does not exist yet.
    }
    try {
      path = resolve(dirname(path), readlinkSync(path));
    } catch {
      return path; // The path is not a symbolic link.
    }
  }
  return path;
}

/**
 * Returns the state directory for a mount point.
 * @param directory  a path from `canonicalMountPoint`
 */
export function stateDirectoryOf(directory: string): MountStateDirectory | null {
  const mounts = mountsDirectory();
  if (mounts === null) return null;
  const name = createHash("sha256").update(directory).digest("hex").slice(0, NAME_DIGITS);
  return openStateDirectory(join(mounts, name));
}

/** Returns the state directories of this user's active mounts, and of former mounts that left changes behind. */
export function listStateDirectories(): readonly MountStateDirectory[] {
  const mounts = mountsDirectory();
  if (mounts === null) return [];
  const names = tryOr([], () => readdirSync(mounts)); // The directory is missing until the first mount.
  return names
    .filter((name) => !name.endsWith(DELETED_SUFFIX))
    .map((name) => openStateDirectory(join(mounts, name)));
}

function openStateDirectory(path: string): MountStateDirectory {
  const changes = join(path, "changes");
  const exists = (name: string): boolean => existsSync(join(path, name));

  function read(recordSuffix: string, indexSuffix: string): ReturnType<MountStateDirectory["read"]> {
    try {
      const record = JSON.parse(readUtf8(join(path, `${RECORD_FILE}${recordSuffix}`))) as MountRecord;
      return record.format === 1
        ? { record, text: readFileSync(join(path, `${INDEX_FILE}${indexSuffix}`)) }
        : null;
    } catch {
      return null; // There is no mount, or its process was killed during startup.
    }
  }

  /**
   * Crash recovery: returns the temporary record and index if the journal already belongs to their version, but they
   * were not yet renamed.
   */
  function readPrepared(): ReturnType<MountStateDirectory["read"]> {
    if (!exists(`${RECORD_FILE}${NEW_SUFFIX}`)) return null;
    const next = read(NEW_SUFFIX, exists(`${INDEX_FILE}${NEW_SUFFIX}`) ? NEW_SUFFIX : "");
    return next !== null && imageOfJournal(changes) === next.record.image ? next : null;
  }

  return {
    path,
    changes,
    uploadLog: openUploadLog(join(path, "sent")),
    log: join(path, "log"),
    warnings: join(path, "warnings.json"),
    read: () => readPrepared() ?? read("", ""),
    prepare(record, text) {
      writeFileSync(join(path, `${INDEX_FILE}${NEW_SUFFIX}`), text, { flush: true });
      writeUtf8(join(path, `${RECORD_FILE}${NEW_SUFFIX}`), `${JSON.stringify(record)}\n`, { flush: true });
      return () => {
        try {
          // Rename the mount record last, so that the new record never exists without its index file.
          for (const name of [INDEX_FILE, RECORD_FILE])
            renameSync(join(path, `${name}${NEW_SUFFIX}`), join(path, name));
        } catch {
          // On some file systems a rename fails when the disk is full. The temporary files then stay, and
          // `readPrepared` reads them instead.
        }
      };
    },
    writeKeepReason(reason) {
      const file = join(path, KEEP_REASON_FILE);
      try {
        if (reason === null) rmSync(file, { force: true });
        else writeUtf8(file, `${JSON.stringify(reason)}\n`);
      } catch {
        // Ignore a failure to save the reason, for example on a full disk. The next command reports the reason again.
      }
    },
    readKeepReason() {
      return tryOr(null, () => JSON.parse(readUtf8(join(path, KEEP_REASON_FILE))) as KeepReason);
    },
    remove: () => removeAtomically(path),
    removeAllButMessages() {
      for (const name of [RECORD_FILE, INDEX_FILE, KEEP_REASON_FILE, "changes", "sent"])
        removeQuietly(join(path, name));
    },
    isMounted: () => exists(CONTROL_SOCKET_NAME),
    ...openStateLock(path),
  };
}

/**
 * Removes a state directory atomically, by renaming it first. A process waiting for the lock recreates the directory
 * immediately, and must not see leftovers.
 */
function removeAtomically(path: string): void {
  removeQuietly(`${path}${DELETED_SUFFIX}`); // Clean up after a process that was killed during removal.
  try {
    renameSync(path, `${path}${DELETED_SUFFIX}`);
  } catch {
    return removeRecursively(path); // Some file systems need free space for a rename.
  }
  removeQuietly(`${path}${DELETED_SUFFIX}`);
}

function imageOfJournal(changes: string): ImageId | null {
  return tryOr(null, () => readJournal(changes)?.image ?? null); // The journal may be from a newer release.
}
