/**
 * The configuration files while the server runs. Keys, peers and keep lists are read again every few seconds; `configs/` and
 * `server.yaml` only at a reload, because several files may have to change together. A wrong file changes nothing: its previous content
 * stays active, and the error is reported. After a failed reload new keys and peers wait, too, until the folder is valid, since the
 * operator meant all of it. Then they are active, and `configs/` waits for the next reload. The end of a key never waits.
 *
 * A missing file counts as deleted only while the configuration folder exists. A file system that is not mounted leaves an
 * empty folder, so `configs/` has to exist as well while directories are served. `keys/` need not: deleting it removes keys,
 * and that must not wait.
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
  /** Changes since the last look, as events for the machine; at the first look, everything. */
  readonly look: (log: Log) => Look;
  /** The same with `configs/`, also if nothing has changed. If one file is invalid, nothing is reloaded. */
  readonly reload: (log: Log) => Look;
  /** Folders to be watched: they change with `reload`. */
  readonly watched: () => readonly string[];
  /** Where images are. */
  readonly roots: () => readonly RootName[];
  readonly settle: LiveSecurity["settle"];
  /** The database belongs to this server from now on. */
  readonly claimed: () => void;
};

export type Look = {
  readonly events: readonly Event[];
  /** Null: no change. */
  readonly peers: readonly PeerEntry[] | null;
};

export type LiveFolderOptions = {
  readonly path: string;
  readonly db: string;
  readonly start: Folder;
  /** The address to listen on, which is to reach the peers; null when they are not those of the folder. */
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
  /** A reload has failed, and its changes are not active yet. */
  let isAwaited = false;
  let active = start;
  let keyDoubts = rememberLast<readonly Problem[]>();
  /** What is hardly meant, and stops nothing. */
  const doubts = (): readonly Problem[] => [
    ...unreadFiles(path, active.directories),
    ...keyDoubts(String(keys.edition()), () => unreadKeys(path, active.directories)),
    ...active.odd,
  ];

  /** Called after reading, so that it notices a folder that disappeared meanwhile. */
  const lostFolder = (): readonly Problem[] => folderLoss(roots.length > 0 ? join(path, "configs") : path);
  const keys = createLiveKeys(path, lostFolder);

  /** Stricter than a start, which has no previous configuration to lose. */
  function readAgain(): ReadFolder {
    const read = readFolder(path, db);
    const problems = [
      ...(read.ok ? [...readPeers(path).problems, ...keys.problems()] : read.problems),
      ...security.problemsOf(read.security),
      ...lostFolder(),
    ];
    return problems.length > 0 ? { ...read, ok: false, problems } : read;
  }

  /** An invalid line may mean any server: until it is fixed all listed servers stay, and new ones are added. */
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

  /** After a failed reload: whether the folder is valid now. */
  function isSound(log: Log): boolean {
    const read = readAgain();
    isAwaited = !read.ok || loadedTextOf(read.folder, read.security) !== served;
    const fixed = wholeFile(join(path, "configs"), "fixed, but not reloaded yet", "send SIGHUP");
    if (read.ok) configuration.hear([], log, [...(isAwaited ? [fixed] : []), ...doubts()]);
    else configuration.hear(read.problems, log);
    return read.ok;
  }

  function look(log: Log): Look {
    const listEvents = [...security.look(log), ...lists.flatMap((each) => lookAtList(each, log))];
    const isHeldBack = isAwaited && !isSound(log);
    const { ring, problems, warnings, outlasting } = keys.look(!isHeldBack);
    const keyEvents = ring === null ? [] : [{ kind: "keys_changed", keys: ring } as const];
    // After a failed reload the problem `configuration` has the errors. The keys that outlast them are told all the same.
    const isTold = isHeldBack && outlasting.size === 0;
    wrongKeys.hear(isTold ? [] : problems, log, warnings, outlasting);
    if (isHeldBack) {
      const news = [configuration, wrongKeys].flatMap((each) => each.takeNews());
      return { events: [...keyEvents, ...listEvents, ...news], peers: null };
    }
    if (!isAwaited) configuration.hear([], log, doubts());
    const found = readPeers(path);
    const lost = lostFolder();
    const unreached = host === null ? [] : unreachedPeers(join(path, "peers.txt"), found.peers, host);
    const { wanted, skipped } = withThoseBefore(found);
    const entries = peers.take(wanted, [...found.problems, ...lost], log, [...skipped, ...unreached]);
    if (entries !== null) listed = entries;
    const events: Event[] = [
      ...keyEvents,
      ...listEvents,
      ...[configuration, wrongKeys, peers.complaint].flatMap((each) => each.takeNews()),
    ];
    return { events, peers: entries };
  }

  return {
    look,
    reload(log) {
      const read = readAgain();
      if (read.ok) active = read.folder;
      keyDoubts = rememberLast();
      configuration.hear(read.ok ? [] : read.problems, log, read.ok ? doubts() : []);
      isAwaited = !read.ok;
      if (!read.ok) return look(log);
      const { directories, settings } = read.folder;
      security.replace(read.security);
      served = loadedTextOf(read.folder, read.security);
      const { warnings, folder } = read;
      for (const warning of [...warnings, ...rootWarnings(path, folder), ...hookWarnings(path, folder)])
        log.trace("config_warning", { warning: printProblem(warning) });
      lists = keepListsOf(directories, lists);
      roots = directories.map(({ root }) => root);
      const { events, peers: entries } = look(log);
      return { events: [{ kind: "config_changed", directories, settings }, ...events], peers: entries };
    },
    roots: () => roots,
    settle: (mode, log) => security.settle(mode, log),
    claimed: () => security.claimed(),
    watched: () => [
      ...new Set([
        path,
        join(path, "keys"),
        join(path, "retired-keys"),
        ...lists.map(({ file }) => dirname(file)),
        ...security.watched(),
      ]),
    ],
  };
}

/** All that only a reload changes. */
function loadedTextOf({ directories, settings }: Folder, security: SecurityOptions): string {
  return JSON.stringify([directories, settings, [...settings.directories], security]); // a map has no text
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
  told: string;
};
const UNREAD = "nothing is removed until you fix this";

/** A list that is known is not reported again, as long as its directory stays in its place. */
function keepListsOf(
  directories: readonly DirectoryConfig[],
  before: readonly WatchedList[],
): readonly WatchedList[] {
  return directories.flatMap(({ key, root, numLevels, autoClean, keepListFile: file }) => {
    if (!autoClean || file === null) return [];
    const known = before.find(
      (each) => each.key === key && each.root === root && each.numLevels === numLevels && each.file === file,
    );
    return [known ?? { key, root, numLevels, file, told: "" }];
  });
}

function lookAtList(list: WatchedList, log: Log): readonly Event[] {
  const event = { kind: "keep_list", place: listPlace(list), file: readKeepList(list.file) } as const;
  const text = JSON.stringify(event);
  if (text === list.told) return [];
  list.told = text;
  if (event.file.kind === "unread")
    log.trace("keep_list_problem", { problem: printProblem(wholeFile(list.file, event.file.why, UNREAD)) });
  return [event];
}
