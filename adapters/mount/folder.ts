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
import type { ImageId, VPath } from "../../kernel/ids.ts";
import { removeRecursively } from "../disk/remove-directory.ts";
import { removeQuietly } from "../os-error.ts";
import { readUtf8, writeUtf8 } from "../utf8-file.ts";
import { CONTROL } from "./control.ts";
import { type FolderLock, openLock } from "./lock.ts";
import { openSent, type SentNotes } from "./sent.ts";
import { readJournal } from "./tree/journal.ts";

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
  /** The value of `--redo`. */
  readonly redo?: number | undefined;
  /**
   * This and the next three fields hold the values of `--cluster`, `-i`, `-k` and `--trusted-keys`. File paths are
   * absolute.
   */
  readonly cluster: string | null;
  readonly identityFiles: readonly string[];
  readonly identityVariables: readonly string[];
  readonly trustedKeys: string | null;
  readonly isWritable: boolean;
  /** If true, only an explicit `ciruela mount commit` uploads changes. */
  readonly isCommitOnly?: boolean | undefined;
  /** The value of `--cache-size`. */
  readonly cacheBytes?: number | undefined;
  readonly pid: number;
};

/** The content of kept.json: the reason why changes were kept locally instead of being uploaded at unmount. */
export type KeptWhy = { readonly reason: string; readonly message: string };

export type MountFolder = FolderLock & {
  readonly path: string;
  /** Path of the changes directory, to pass to `createTree`. */
  readonly changes: string;
  /** Log of the attempts to upload these changes. */
  readonly uploadLog: SentNotes;
  /** Path of the log file, which receives the process's output after it detaches from the terminal. */
  readonly log: string;
  read(): { readonly record: MountRecord; readonly text: Uint8Array } | null;
  /**
   * Writes a new record and index to temporary files, and returns a function that activates them. The second step needs
   * no further disk space.
   * @param text  the index as the server sent it
   */
  prepare(record: MountRecord, text: Uint8Array): () => void;
  /** Records why the changes were kept locally, or clears the reason if `why` is null. */
  writeKeepReason(why: KeptWhy | null): void;
  readKeepReason(): KeptWhy | null;
  remove(): void;
  /** Returns true if the control socket exists, as it does while a process serves the mount. */
  isMounted(): boolean;
};

const NAME_DIGITS = 16;
const [RECORD, INDEX, WHY] = ["mount.json", "index", "kept.json"] as const;
/** Suffix of a state directory that is being deleted. */
const GONE = ".gone";
/** Suffix of temporary files that will replace the current ones. */
const NEW = ".new";

/**
 * Returns the parent of all state directories, or null if the user has neither a home directory nor `XDG_STATE_HOME`.
 */
function mountsFolder(): string | null {
  const { XDG_STATE_HOME: given = "" } = process.env;
  const state = isAbsolute(given) ? given : join(homedir(), ".local", "state");
  return isAbsolute(state) ? join(state, "ciruela", "mounts") : null;
}

const LINKS_MAX = 40; // The same symbolic link limit as in Linux.

/**
 * Returns the canonical path of a mount point, on which all processes agree. The mount may be dead, so we only resolve
 * its parent and read it as a link, neither of which sends a request to the mount.
 */
export function placeOf(directory: string): string {
  let given = resolve(directory);
  for (let links = 0; links < LINKS_MAX; links++) {
    try {
      given = join(realpathSync(dirname(given)), basename(given));
    } catch {
      return given; // The parent directory does not exist yet.
    }
    try {
      given = resolve(dirname(given), readlinkSync(given));
    } catch {
      return given; // The path is not a symbolic link.
    }
  }
  return given;
}

/**
 * Returns the state directory for a mount point.
 * @param directory  a canonical path from `positionOf`
 */
export function folderOf(directory: string): MountFolder | null {
  const mounts = mountsFolder();
  if (mounts === null) return null;
  const name = createHash("sha256").update(directory).digest("hex").slice(0, NAME_DIGITS);
  return folderAt(join(mounts, name));
}

/** Returns the state directories of this user's active mounts, and of former mounts that left changes behind. */
export function allFolders(): readonly MountFolder[] {
  const mounts = mountsFolder();
  if (mounts === null) return [];
  try {
    const names = readdirSync(mounts).filter((name) => !name.endsWith(GONE));
    return names.map((name) => folderAt(join(mounts, name)));
  } catch {
    return []; // No state directory has been created yet.
  }
}

function folderAt(path: string): MountFolder {
  const changes = join(path, "changes");
  const isThere = (name: string): boolean => existsSync(join(path, name));

  function read(ofRecord: string, ofIndex: string): ReturnType<MountFolder["read"]> {
    try {
      const record = JSON.parse(readUtf8(join(path, `${RECORD}${ofRecord}`))) as MountRecord;
      return record.format === 1 ? { record, text: readFileSync(join(path, `${INDEX}${ofIndex}`)) } : null;
    } catch {
      return null; // There is no mount, or its process was killed during startup.
    }
  }

  /**
   * Crash recovery: returns the temporary record and index if the journal already belongs to their version, but they
   * were not yet renamed.
   */
  function prepared(): ReturnType<MountFolder["read"]> {
    if (!isThere(`${RECORD}${NEW}`)) return null;
    const next = read(NEW, isThere(`${INDEX}${NEW}`) ? NEW : "");
    return next !== null && imageOfJournal(changes) === next.record.image ? next : null;
  }

  return {
    path,
    changes,
    uploadLog: openSent(join(path, "sent")),
    log: join(path, "log"),
    read: () => prepared() ?? read("", ""),
    prepare(record, text) {
      writeFileSync(join(path, `${INDEX}${NEW}`), text, { flush: true });
      writeUtf8(join(path, `${RECORD}${NEW}`), `${JSON.stringify(record)}\n`, { flush: true });
      return () => {
        try {
          // Rename the record last, so that its presence implies that the index is in place.
          for (const name of [INDEX, RECORD]) renameSync(join(path, `${name}${NEW}`), join(path, name));
        } catch {
          // Some file systems need free space for a rename. `prepared` then reads the temporary files.
        }
      };
    },
    writeKeepReason(why) {
      const file = join(path, WHY);
      try {
        if (why === null) rmSync(file, { force: true });
        else writeUtf8(file, `${JSON.stringify(why)}\n`);
      } catch {
        // If the disk is full, the next command reports the reason again.
      }
    },
    readKeepReason() {
      try {
        return JSON.parse(readUtf8(join(path, WHY))) as KeptWhy;
      } catch {
        return null;
      }
    },
    remove: () => removeAtOnce(path),
    isMounted: () => isThere(CONTROL),
    ...openLock(path),
  };
}

/**
 * Removes a state directory atomically, by renaming it first. A process waiting for the lock recreates the directory
 * immediately, and must not see leftovers.
 */
function removeAtOnce(path: string): void {
  removeQuietly(`${path}${GONE}`); // Clean up after a process that was killed during removal.
  try {
    renameSync(path, `${path}${GONE}`);
  } catch {
    return removeRecursively(path); // Some file systems need free space for a rename.
  }
  removeQuietly(`${path}${GONE}`);
}

function imageOfJournal(changes: string): ImageId | null {
  try {
    return readJournal(changes)?.image ?? null;
  } catch {
    return null; // The journal may be from a newer release.
  }
}
