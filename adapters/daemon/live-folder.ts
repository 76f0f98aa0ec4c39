/**
 * Keeps a running server in step with its configuration directory.
 *
 * - Keys, peers and keep lists are polled every few seconds. `configs/` and `server.yaml` are read only on an explicit
 *   reload, because several files may have to change together.
 * - An invalid file changes nothing: its previous content stays active, and the error is reported.
 * - After a failed reload, new keys and peers are also held back, since the operator meant them as one change. They
 *   take effect once the directory is valid again, while `configs/` waits for the next reload. Revoking a key is never
 *   held back.
 *
 * A missing file counts as deleted only while the configuration directory exists. An unmounted file system leaves an
 * empty directory behind, so `configs/` must exist too while any base directory is served. `keys/` need not exist,
 * because deleting it revokes keys and must take effect at once.
 */
import { statSync } from "node:fs";
import { dirname, join } from "node:path";
import type { DirectoryConfig } from "../../kernel/config.ts";
import type { Event } from "../../kernel/event.ts";
import { type Folder, type ReadFolder, readFolder, readPeers } from "../config/folder.ts";
import { hookWarnings } from "../config/hook-warnings.ts";
import { listPlace, readKeepList } from "../config/keep-list.ts";
import { rememberLast } from "../config/last-result.ts";
import { type Problem, printProblem, wholeFile } from "../config/problem.ts";
import { PEER_ENTRIES_MAX, type PeerEntry, unreachedPeers } from "../config/peers-file.ts";
import { rootWarnings } from "../config/roots.ts";
import type { SecurityOptions } from "../config/server-file.ts";
import { unreadFiles, unreadKeys } from "../config/unread-files.ts";
import type { RootName } from "../../kernel/storage/call.ts";
import type { Log } from "../log.ts";
import { errnoOf } from "../os-error.ts";
import { createComplaint, createLastGood } from "./last-good.ts";
import { createLiveKeys } from "./live-keys.ts";
import type { LiveSecurity } from "./live-security.ts";

export type LiveFolder = {
  /** Returns the changes since the last poll as kernel events. The first poll returns everything. */
  readonly poll: (log: Log) => Look;
  /**
   * Like `poll`, but also reloads `configs/` and `server.yaml`, changed or not. If any file is invalid, nothing is
   * reloaded.
   */
  readonly reload: (log: Log) => Look;
  /** Returns the directories to watch for changes. The list may change after `reload`. */
  readonly watchedDirectories: () => readonly string[];
  /** Returns the disk paths of the base directories. */
  readonly roots: () => readonly RootName[];
  readonly adoptMode: LiveSecurity["adoptMode"];
  /** Called once this server holds the database lock. */
  readonly onDatabaseLocked: () => void;
};

export type Look = {
  readonly events: readonly Event[];
  /** The new peer list, or null if it has not changed. */
  readonly peers: readonly PeerEntry[] | null;
};

export type LiveFolderOptions = {
  readonly path: string;
  readonly db: string;
  readonly start: Folder;
  /** The listen address, used to warn about unreachable peers. Null if peers do not come from `peers.txt`. */
  readonly host: string | null;
  readonly security: LiveSecurity;
};

export function createLiveFolder({ path, db, start, host, security }: LiveFolderOptions): LiveFolder {
  const configuration = createComplaint("configuration");
  const wrongKeys = createComplaint("keys");
  const peers = createLastGood("peers", start.peers, JSON.stringify);
  let lists = keepListsOf(start.directories, []);
  let roots = start.directories.map(({ root }) => root);
  let served = loadedTextOf(start, security.options());
  let listed: readonly PeerEntry[] = [];
  /** True if a reload has failed and its changes are not yet active. */
  let isAwaited = false;
  let active = start;
  let keyDoubts = rememberLast<readonly Problem[]>();
  /** Returns warnings about ignored files and suspicious options. */
  const doubts = (): readonly Problem[] => [
    ...unreadFiles(path, active.directories),
    ...keyDoubts(String(keys.generation()), () => unreadKeys(path, active.directories)),
    ...active.optionWarnings,
  ];

  /** Call this after reading the files, so that it catches a directory that disappeared during the read. */
  const lostFolder = (): readonly Problem[] => folderLoss(roots.length > 0 ? join(path, "configs") : path);
  const keys = createLiveKeys(path, lostFolder);

  /** Reloads all files. This is stricter than start-up, which has no previous configuration to lose. */
  function readAgain(): ReadFolder {
    const read = readFolder(path, db);
    const problems = [
      ...(read.ok ? [...readPeers(path).problems, ...keys.problems()] : read.problems),
      ...security.problemsOf(read.security),
      ...lostFolder(),
    ];
    return problems.length > 0 ? { ...read, ok: false, problems } : read;
  }

  /** An invalid line could stand for any server, so until it is fixed we add new peers but remove none. */
  function withThoseBefore({ peers: now, skipped }: ReturnType<typeof readPeers>): {
    readonly wanted: readonly PeerEntry[];
    readonly skipped: readonly Problem[];
  } {
    const texts = new Set(now.map(({ text }) => text));
    const stay = skipped.length === 0 ? [] : listed.filter(({ text }) => !texts.has(text));
    if (stay.length === 0) return { wanted: now, skipped };
    const wanted = [...now, ...stay].slice(0, PEER_ENTRIES_MAX);
    return {
      wanted,
      skipped: skipped.map((each) => ({ ...each, what: `${each.what}, and the previous peers stay active` })),
    };
  }

  /** Checks whether the configuration has become valid since the last reload failed, and reports the result. */
  function isSound(log: Log): boolean {
    const read = readAgain();
    isAwaited = !read.ok || loadedTextOf(read.config, read.security) !== served;
    const fixed = wholeFile(join(path, "configs"), "fixed, but not reloaded yet", "send SIGHUP");
    if (read.ok) configuration.update([], log, [...(isAwaited ? [fixed] : []), ...doubts()]);
    else configuration.update(read.problems, log);
    return read.ok;
  }

  function look(log: Log): Look {
    const listEvents = [...security.poll(log), ...lists.flatMap((each) => lookAtList(each, log))];
    const isHeldBack = isAwaited && !isSound(log);
    const { ring, problems, warnings, lingering: outlasting } = keys.poll(!isHeldBack);
    const keyEvents = ring === null ? [] : [{ kind: "keys_changed", keys: ring } as const];
    // A failed reload has already reported these errors. Repeat them only if they keep a revoked key active.
    const isTold = isHeldBack && outlasting.size === 0;
    wrongKeys.update(isTold ? [] : problems, log, warnings, outlasting);
    if (isHeldBack) {
      const news = [configuration, wrongKeys].flatMap((each) => each.takeEvents());
      return { events: [...keyEvents, ...listEvents, ...news], peers: null };
    }
    if (!isAwaited) configuration.update([], log, doubts());
    const found = readPeers(path);
    const lost = lostFolder();
    const unreached = host === null ? [] : unreachedPeers(join(path, "peers.txt"), found.peers, host);
    const { wanted, skipped } = withThoseBefore(found);
    const entries = peers.update(wanted, [...found.problems, ...lost], log, [...skipped, ...unreached]);
    if (entries !== null) listed = entries;
    const events: Event[] = [
      ...keyEvents,
      ...listEvents,
      ...[configuration, wrongKeys, peers.errors].flatMap((each) => each.takeEvents()),
    ];
    return { events, peers: entries };
  }

  return {
    poll: look,
    reload(log) {
      const read = readAgain();
      if (read.ok) active = read.config;
      keyDoubts = rememberLast();
      configuration.update(read.ok ? [] : read.problems, log, read.ok ? doubts() : []);
      isAwaited = !read.ok;
      if (!read.ok) return look(log);
      const { directories, settings } = read.config;
      security.replace(read.security);
      served = loadedTextOf(read.config, read.security);
      const { warnings, config: folder } = read;
      for (const warning of [...warnings, ...rootWarnings(path, folder), ...hookWarnings(path, folder)])
        log.trace("config_warning", { warning: printProblem(warning) });
      lists = keepListsOf(directories, lists);
      roots = directories.map(({ root }) => root);
      const { events, peers: entries } = look(log);
      return { events: [{ kind: "config_changed", directories, settings }, ...events], peers: entries };
    },
    roots: () => roots,
    adoptMode: (mode, log) => security.adoptMode(mode, log),
    onDatabaseLocked: () => security.onDatabaseLocked(),
    watchedDirectories: () => [
      ...new Set([
        path,
        join(path, "keys"),
        join(path, "retired-keys"),
        ...lists.map(({ file }) => dirname(file)),
        ...security.watchedDirectories(),
      ]),
    ],
  };
}

/** Serialises the settings that only a reload can change, for comparison. */
function loadedTextOf({ directories, settings }: Folder, security: SecurityOptions): string {
  // JSON.stringify ignores a Map's entries.
  return JSON.stringify([directories, settings, [...settings.directories], security]);
}

function folderLoss(folder: string): readonly Problem[] {
  try {
    statSync(folder);
    return [];
  } catch (error) {
    const code = errnoOf(error);
    const what = code === "ENOENT" ? "the directory is missing" : `cannot read the directory (${code})`;
    return [
      wholeFile(folder, what, "restore it, or create an empty directory if the server should serve nothing"),
    ];
  }
}

type WatchedList = {
  readonly key: string;
  readonly root: RootName;
  readonly numLevels: number;
  readonly file: string;
  lastReported: string;
};
const UNREAD = "nothing is removed until you fix this";

/**
 * Returns the keep lists to poll. Reuses the entries of unchanged directories, so that their lists are not reported
 * again.
 */
function keepListsOf(
  directories: readonly DirectoryConfig[],
  before: readonly WatchedList[],
): readonly WatchedList[] {
  return directories.flatMap(({ key, root, numLevels, autoClean, keepListFile: file }) => {
    if (!autoClean || file === null) return [];
    const known = before.find(
      (each) => each.key === key && each.root === root && each.numLevels === numLevels && each.file === file,
    );
    return [known ?? { key, root, numLevels, file, lastReported: "" }];
  });
}

function lookAtList(list: WatchedList, log: Log): readonly Event[] {
  const event = { kind: "keep_list", place: listPlace(list), file: readKeepList(list.file) } as const;
  const text = JSON.stringify(event);
  if (text === list.lastReported) return [];
  list.lastReported = text;
  if (event.file.kind === "unread")
    log.trace("keep_list_problem", { problem: printProblem(wholeFile(list.file, event.file.why, UNREAD)) });
  return [event];
}
