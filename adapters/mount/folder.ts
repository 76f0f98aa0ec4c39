/**
 * What this machine remembers of a mounted directory, in a folder of the user: the process that serves it, the index of its version, and the changes that
 * were not uploaded yet. It outlives the process and the mount as long as there are changes.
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

/** All that a later command needs to read the same version, and to upload changes of it. */
export type MountRecord = {
  readonly format: 1;
  /** Where it is mounted, as an absolute path. */
  readonly directory: string;
  readonly path: VPath;
  readonly image: ImageId;
  /** When the version was signed last, milliseconds since 1970; null: no server said. */
  readonly signedMs: number | null;
  /**
   * The signatures of that time in base64, for a commit, which looks whether the user trusts one. Missing where that is known: this machine
   * has signed the version, or `--trusted-keys` has accepted it.
   */
  readonly unproved?: readonly string[] | undefined;
  readonly entryPoints: readonly string[];
  /** Other servers of the directory. */
  readonly others?: readonly string[] | undefined;
  readonly port: number;
  /** As of `--redo`. */
  readonly redo?: number | undefined;
  /** As of `--cluster`, `-i`, `-k` and `--trusted-keys`; files by their absolute paths. */
  readonly cluster: string | null;
  readonly identityFiles: readonly string[];
  readonly identityVariables: readonly string[];
  readonly trustedKeys: string | null;
  readonly isWritable: boolean;
  /** Changes are uploaded by `ciruela mount commit` alone. */
  readonly isCommitOnly?: boolean | undefined;
  /** As of `--cache-size`. */
  readonly cacheBytes?: number | undefined;
  readonly pid: number;
};

/** Why changes stay on this machine after an unmount. */
export type KeptWhy = { readonly reason: string; readonly message: string };

export type MountFolder = FolderLock & {
  readonly path: string;
  /** For `createTree`. */
  readonly changes: string;
  /** What was sent of them. */
  readonly sent: SentNotes;
  /** What the process has reported since the user saw the last of it. */
  readonly log: string;
  read(): { readonly record: MountRecord; readonly text: Uint8Array } | null;
  /**
   * What it returns makes the record that of this mount, for which the disk has room then.
   * @param text  the index, as it was sent
   */
  prepare(record: MountRecord, text: Uint8Array): () => void;
  /** Null: there is no reason, or not any more. */
  keepWhy(why: KeptWhy | null): void;
  whyKept(): KeptWhy | null;
  remove(): void;
  /** Whether a process listens to commands, as that of a mount does. */
  isMounted(): boolean;
};

const NAME_DIGITS = 16;
const [RECORD, INDEX, WHY] = ["mount.json", "index", "kept.json"] as const;
/** Of a folder while it is deleted. */
const GONE = ".gone";
/** Of files that are to take the place of others. */
const NEW = ".new";

/** Null where the user has neither a home nor `XDG_STATE_HOME`. */
function mountsFolder(): string | null {
  const { XDG_STATE_HOME: given = "" } = process.env;
  const state = isAbsolute(given) ? given : join(homedir(), ".local", "state");
  return isAbsolute(state) ? join(state, "ciruela", "mounts") : null;
}

const LINKS_MAX = 40; // as in Linux

/**
 * The directory by the name that all processes know it by. It may be a dead mount: what is above it is looked at, and whether it is a link,
 * which the system knows without an answer of the mount.
 */
export function placeOf(directory: string): string {
  let given = resolve(directory);
  for (let links = 0; links < LINKS_MAX; links++) {
    try {
      given = join(realpathSync(dirname(given)), basename(given));
    } catch {
      return given; // what is above it is made later
    }
    try {
      given = resolve(dirname(given), readlinkSync(given));
    } catch {
      return given; // no link
    }
  }
  return given;
}

/** @param directory  as `placeOf` gives it */
export function folderOf(directory: string): MountFolder | null {
  const mounts = mountsFolder();
  if (mounts === null) return null;
  const name = createHash("sha256").update(directory).digest("hex").slice(0, NAME_DIGITS);
  return folderAt(join(mounts, name));
}

/** Of all mounts of this user, and of those that have left changes. */
export function allFolders(): readonly MountFolder[] {
  const mounts = mountsFolder();
  if (mounts === null) return [];
  try {
    const names = readdirSync(mounts).filter((name) => !name.endsWith(GONE));
    return names.map((name) => folderAt(join(mounts, name)));
  } catch {
    return []; // none was ever made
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
      return null; // there is no mount, or its process was killed while it began
    }
  }

  /** A process was killed after the changes had gone on with the next version, and before that had its name here. */
  function prepared(): ReturnType<MountFolder["read"]> {
    if (!isThere(`${RECORD}${NEW}`)) return null;
    const next = read(NEW, isThere(`${INDEX}${NEW}`) ? NEW : "");
    return next !== null && imageOfJournal(changes) === next.record.image ? next : null;
  }

  return {
    path,
    changes,
    sent: openSent(join(path, "sent")),
    log: join(path, "log"),
    read: () => prepared() ?? read("", ""),
    prepare(record, text) {
      writeFileSync(join(path, `${INDEX}${NEW}`), text, { flush: true });
      writeUtf8(join(path, `${RECORD}${NEW}`), `${JSON.stringify(record)}\n`, { flush: true });
      return () => {
        try {
          // The record comes last: with it the index is there.
          for (const name of [INDEX, RECORD]) renameSync(join(path, `${name}${NEW}`), join(path, name));
        } catch {
          // Some file systems need room for that. Then `prepared` finds them.
        }
      };
    },
    keepWhy(why) {
      const file = join(path, WHY);
      try {
        if (why === null) rmSync(file, { force: true });
        else writeUtf8(file, `${JSON.stringify(why)}\n`);
      } catch {
        // On a full disk the next command says it again.
      }
    },
    whyKept() {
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

/** A process that waits for the lock makes the folder anew as soon as the lock has gone: it must not find a part of the old one. */
function removeAtOnce(path: string): void {
  removeQuietly(`${path}${GONE}`); // of a process that was killed here
  try {
    renameSync(path, `${path}${GONE}`);
  } catch {
    return removeRecursively(path); // some file systems need room for a new name
  }
  removeQuietly(`${path}${GONE}`);
}

function imageOfJournal(changes: string): ImageId | null {
  try {
    return readJournal(changes)?.image ?? null;
  } catch {
    return null; // of a later release
  }
}
