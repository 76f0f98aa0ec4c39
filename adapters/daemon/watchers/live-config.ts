/**
 * Keeps a running server in step with its configuration directory.
 *
 * - Keys, peers and keep lists are polled every few seconds. `configs/` and `server.yaml` take effect only on an explicit
 *   reload, because several files may have to change together. A poll merely reports their errors.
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
import { isDeepStrictEqual } from "node:util";
import type { DirectoryConfig } from "../../../kernel/boundary/config.ts";
import type { Event } from "../../../kernel/boundary/event.ts";
import type { AppliedConfig } from "../../../kernel/core/model/applied-config.ts";
import { readAppliedConfig } from "../config/applied-file.ts";
import {
  type LoadedConfig,
  type ConfigLoadResult,
  createVersionsDirectories,
  loadConfigDirectory,
  locateOption,
  readPeers,
} from "../config/load-config.ts";
import { findHookErrors, hookWarnings, type HookError } from "../config/warnings/hook-warnings.ts";
import { keepListContext, readKeepList } from "../config/keep-list.ts";
import { memoiseLast } from "../config/values/memoise.ts";
import {
  type ConfigProblem,
  formatConfigProblem,
  fileProblem,
  quoteForMessage,
} from "../../config/config-problem.ts";
import { PEER_ENTRIES_MAX, type PeerEntry, unreachablePeerWarnings } from "../config/peers-file.ts";
import { baseDirectoryWarnings } from "../config/warnings/directory-warnings.ts";
import type { SecurityOptions } from "../config/server-file.ts";
import { misnamedFileWarnings, misnamedKeyWarnings } from "../config/warnings/misnamed-files.ts";
import type { RootName } from "../../../kernel/storage/io/syscall-types.ts";
import type { Log } from "../monitoring/log.ts";
import { errnoOf } from "../../process/io/os-error.ts";
import { createFileErrorTracker, createLastKnownGood } from "./last-known-good.ts";
import { createLiveKeys } from "./live-keys.ts";
import type { LiveSecurity } from "./live-security.ts";
import { createRestartCheck } from "./restart-check.ts";

export type LiveConfig = {
  /**
   * Returns the configuration changes since the last poll as kernel events. The first poll returns the whole
   * configuration.
   */
  readonly poll: (log: Log) => ConfigChanges;
  /**
   * Like `poll`, but also reloads `configs/` and `server.yaml`, changed or not. If any file is invalid, nothing is
   * reloaded.
   */
  readonly reload: (log: Log) => ConfigChanges;
  /** Returns the directories to watch for changes. The list may change after `reload`. */
  readonly watchedDirectories: () => readonly string[];
  /** Returns the disk paths of the base directories. */
  readonly roots: () => readonly RootName[];
  readonly versionsRootOf: (root: RootName) => RootName | undefined;
  /** Returns the reasons why the hooks of a base directory cannot be started now. */
  readonly hookErrors: (key: string) => readonly HookError[];
  /** Called once this server holds the database lock. */
  readonly onDatabaseLocked: () => void;
};

export type ConfigChanges = {
  readonly events: readonly Event[];
  /** The new peer list, or null if it has not changed. */
  readonly peers: readonly PeerEntry[] | null;
};

export type LiveConfigOptions = {
  readonly path: string;
  readonly db: string;
  readonly start: LoadedConfig;
  /** The listen address, used to warn about unreachable peers. Null if peers do not come from `peers.txt`. */
  readonly host: string | null;
  readonly security: LiveSecurity;
};

export function createLiveConfig({ path, db, start, host, security }: LiveConfigOptions): LiveConfig {
  const configuration = createFileErrorTracker("configuration");
  const keyErrors = createFileErrorTracker("keys");
  const peers = createLastKnownGood("peers", start.peers, JSON.stringify);
  let lists = keepListsOf(start.directories, []);
  let roots = start.directories.map(({ root }) => root);
  let activeSettingsText = serialiseReloadableSettings(start, security.options());
  let activePeers: readonly PeerEntry[] = [];
  /** True if a reload has failed and its changes are not yet active. */
  let isReloadPending = false;
  let active = start;
  let applied: AppliedConfig | null = null;
  const checkRestart = createRestartCheck(path, db, security);
  let memoisedKeyWarnings = memoiseLast<readonly ConfigProblem[]>();
  /** Returns warnings about ignored files and suspicious options. */
  const currentWarnings = (): readonly ConfigProblem[] => [
    ...misnamedFileWarnings(path, active.directories),
    ...memoisedKeyWarnings(String(keys.generation()), () => misnamedKeyWarnings(path, active.directories)),
    ...active.optionWarnings,
  ];

  /**
   * Returns a problem if the configuration directory is missing. Call this after reading the files, to catch a
   * directory that disappeared during the read.
   */
  const checkDirectoryExists = (): readonly ConfigProblem[] =>
    missingDirectoryProblems(roots.length > 0 ? join(path, "configs") : path);
  const keys = createLiveKeys(path, checkDirectoryExists);

  /**
   * Reloads all configuration files. It rejects more than start-up does, because a bad reload would replace a working
   * configuration.
   */
  function reloadFiles(): ConfigLoadResult {
    const read = loadConfigDirectory(path, db);
    const problems = [
      ...(read.ok ? [...readPeers(path).problems, ...keys.problems()] : read.problems),
      ...security.problemsOf(read.security),
      ...checkDirectoryExists(),
    ];
    return problems.length > 0 ? { ...read, ok: false, problems } : read;
  }

  /**
   * Keeps all previous peers while `peers.txt` has an invalid line, because that line could be any of them. New peers
   * are still added.
   */
  function keepPreviousPeers({ peers: now, skipped }: ReturnType<typeof readPeers>): {
    readonly wanted: readonly PeerEntry[];
    readonly skipped: readonly ConfigProblem[];
  } {
    const texts = new Set(now.map(({ text }) => text));
    const retained = skipped.length === 0 ? [] : activePeers.filter(({ text }) => !texts.has(text));
    if (retained.length === 0) return { wanted: now, skipped };
    const wanted = [...now, ...retained].slice(0, PEER_ENTRIES_MAX);
    return {
      wanted,
      skipped: skipped.map((each) => ({ ...each, what: `${each.what}, and the previous peers stay active` })),
    };
  }

  /** Checks whether the configuration has become valid since the last reload failed, and reports the result. */
  function recheckAfterFailedReload(log: Log): boolean {
    const read = reloadFiles();
    isReloadPending =
      !read.ok || serialiseReloadableSettings(read.config, read.security) !== activeSettingsText;
    const fixed = fileProblem(join(path, "configs"), "fixed, but not reloaded yet", "send SIGHUP");
    if (read.ok) configuration.update([], log, [...(isReloadPending ? [fixed] : []), ...currentWarnings()]);
    else configuration.update(read.problems, log);
    return read.ok;
  }

  function pollApplied(): readonly Event[] {
    const before = applied;
    applied = readAppliedConfig(path);
    return isDeepStrictEqual(applied, before) ? [] : [{ kind: "applied_changed", applied }];
  }

  function poll(log: Log): ConfigChanges {
    const listEvents = [
      ...security.poll(log),
      ...pollApplied(),
      ...lists.flatMap((each) => pollKeepList(each, log)),
    ];
    const isHeldBack = isReloadPending && !recheckAfterFailedReload(log);
    const { ring, problems, warnings } = keys.poll(!isHeldBack);
    if (ring !== null)
      log.trace("keys_loaded", { keys: new Set([ring.master, ...ring.named.values()].flat()).size });
    const keyEvents = ring === null ? [] : [{ kind: "keys_changed", keys: ring } as const];
    // A failed reload has already reported the errors in key files.
    keyErrors.update(isHeldBack ? [] : problems, log, warnings);
    if (isHeldBack) {
      const problemEvents = [configuration, keyErrors].flatMap((each) => each.takeEvents());
      return { events: [...keyEvents, ...listEvents, ...problemEvents], peers: null };
    }
    if (!isReloadPending) configuration.update([], log, [...checkRestart(), ...currentWarnings()]);
    const found = readPeers(path);
    const lost = checkDirectoryExists();
    const unreachable =
      host === null ? [] : unreachablePeerWarnings(join(path, "peers.txt"), found.peers, host);
    const { wanted, skipped } = keepPreviousPeers(found);
    const entries = peers.update(wanted, [...found.problems, ...lost], log, [...skipped, ...unreachable]);
    if (entries !== null) activePeers = entries;
    const events: Event[] = [
      ...keyEvents,
      ...listEvents,
      ...[configuration, keyErrors, peers.errors].flatMap((each) => each.takeEvents()),
    ];
    return { events, peers: entries };
  }

  return {
    poll,
    reload(log) {
      const read = withVersionsCreated(path, reloadFiles());
      if (read.ok) active = withActiveLayouts(path, read.config, active);
      memoisedKeyWarnings = memoiseLast();
      configuration.update(read.ok ? [] : read.problems, log, read.ok ? currentWarnings() : []);
      isReloadPending = !read.ok;
      if (!read.ok) return poll(log);
      const { directories, settings } = active;
      security.replace(read.security);
      activeSettingsText = serialiseReloadableSettings(read.config, read.security);
      const { warnings, config } = read;
      for (const warning of [
        ...warnings,
        ...baseDirectoryWarnings(path, config),
        ...hookWarnings(path, config),
      ])
        log.trace("config_warning", { warning: formatConfigProblem(warning) });
      lists = keepListsOf(directories, lists);
      roots = directories.map(({ root }) => root);
      const { events, peers: entries } = poll(log);
      return { events: [{ kind: "config_changed", directories, settings }, ...events], peers: entries };
    },
    roots: () => roots,
    versionsRootOf: (root) => active.directories.find((each) => each.root === root)?.versions?.root,
    hookErrors: (key) => findHookErrors(active, key),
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

function withVersionsCreated(path: string, read: ConfigLoadResult): ConfigLoadResult {
  const problems = read.ok ? createVersionsDirectories(path, read.config) : [];
  return problems.length > 0 ? { ...read, ok: false, problems } : read;
}

/** A served directory keeps its layout until the next start, which converts its trees. */
function withActiveLayouts(path: string, loaded: LoadedConfig, active: LoadedConfig): LoadedConfig {
  const optionWarnings = [...loaded.optionWarnings];
  const directories = loaded.directories.map((each) => {
    const { versions, ...rest } = each;
    const { key, root } = each;
    const served = active.directories.find((other) => other.key === key && other.root === root);
    if (served === undefined || served.versions?.root === versions?.root) return each;
    optionWarnings.push({
      ...locateOption(loaded.locators, join(path, "server.yaml"), ["directories", key, "versions-directory"]),
      what: `the change of versions-directory for ${quoteForMessage(key)} is not active yet`,
      remedy: "restart the server",
    });
    return { ...rest, ...(served.versions && { versions: served.versions }) };
  });
  return { ...loaded, directories, optionWarnings };
}

/** Serialises the settings that only a reload can change, for comparison. */
function serialiseReloadableSettings(
  { directories, settings }: LoadedConfig,
  security: SecurityOptions,
): string {
  // JSON.stringify ignores a Map's entries.
  return JSON.stringify([directories, settings, [...settings.directories], security]);
}

function missingDirectoryProblems(directory: string): readonly ConfigProblem[] {
  try {
    statSync(directory);
    return [];
  } catch (error) {
    const code = errnoOf(error);
    const what = code === "ENOENT" ? "the directory is missing" : `cannot read the directory (${code})`;
    return [
      fileProblem(
        directory,
        what,
        "restore it, or create an empty directory if the server should serve nothing",
      ),
    ];
  }
}

type WatchedKeepList = {
  readonly key: string;
  readonly root: RootName;
  readonly numLevels: number;
  readonly file: string;
  lastReported: string;
};
const UNREADABLE_LIST_REMEDY = "nothing is removed until you fix this";

/**
 * Returns the keep lists to poll. Reuses the entries of unchanged directories, so that their lists are not reported
 * again.
 */
function keepListsOf(
  directories: readonly DirectoryConfig[],
  before: readonly WatchedKeepList[],
): readonly WatchedKeepList[] {
  return directories.flatMap(({ key, root, numLevels, autoClean, keepListFile: file }) => {
    if (!autoClean || file === null) return [];
    const known = before.find(
      (each) => each.key === key && each.root === root && each.numLevels === numLevels && each.file === file,
    );
    return [known ?? { key, root, numLevels, file, lastReported: "" }];
  });
}

function pollKeepList(list: WatchedKeepList, log: Log): readonly Event[] {
  const event = { kind: "keep_list", place: keepListContext(list), file: readKeepList(list.file) } as const;
  const text = JSON.stringify(event);
  if (text === list.lastReported) return [];
  list.lastReported = text;
  if (event.file.kind === "unread")
    log.trace("keep_list_problem", {
      problem: formatConfigProblem(fileProblem(list.file, event.file.why, UNREADABLE_LIST_REMEDY)),
    });
  return [event];
}
