/**
 * Reloads the public SSH keys while the server runs. As at start-up, the valid lines of each file are its keys, so a typing
 * error never keeps a removed key valid. A file that has only just become invalid may be half-written, so it keeps its
 * previous keys for a moment.
 */
import { existsSync } from "node:fs";
import { dirname, join } from "node:path";
import type { KeyRing } from "../../../kernel/boundary/config.ts";
import {
  type LoadedKeyFiles,
  createKeyFilePoller,
  type KeyFile,
  type KeyFiles,
  buildKeyRing,
} from "../config/credentials/key-files.ts";
import type { ConfigProblem } from "../../config/config-problem.ts";
import { MISSING_NEWLINE_WARNING } from "../../crypto/ssh-keys/public-keys.ts";

export type LiveKeys = {
  /** Returns the errors in key files that have appeared since start-up. */
  problems(): readonly ConfigProblem[];
  /** Re-reads the key files. If `mayAdd` is false, removed keys are revoked but added keys are not accepted yet. */
  poll(mayAdd: boolean): KeyPollResult;
  /** Returns a counter that increases whenever a poll may have found changed files. */
  generation(): number;
};

export type KeyPollResult = {
  /** The new key ring, or null if it has not changed. */
  readonly ring: KeyRing | null;
  readonly problems: readonly ConfigProblem[];
  /**
   * Lines that were already invalid at start-up, or are missing a line break. They do not block other keys in the file.
   */
  readonly warnings: readonly ConfigProblem[];
};

/** The time that a writer gets to complete an invalid file. */
const WRITE_GRACE_MS = 2_000;

/** Creates the reloader. `checkDirectoryExists` returns a problem if the configuration directory or its `configs/` is missing. */
export function createLiveKeys(path: string, checkDirectoryExists: () => readonly ConfigProblem[]): LiveKeys {
  const read = createKeyFilePoller(path);
  const start = read();
  const startupProblems = new Set(start.problems.map(problemIdentity));
  const isNew = (problem: ConfigProblem): boolean => !startupProblems.has(problemIdentity(problem));
  /** The keys of each file, or its previous ones while it may be half-written. */
  let current = start.files;
  /**
   * A snapshot of `current` from the last poll that was allowed to add keys. Keys that are not in it stay inactive
   * until the next such poll.
   */
  let granted = start.files;
  let activeRingText: string | null = null;
  /**
   * The result of the last poll, reused while the key files are unchanged. Null if that poll was not allowed to add
   * keys, or was waiting for a writer.
   */
  let last: { readonly found: LoadedKeyFiles; readonly look: KeyPollResult } | null = null;
  let generation = 0;
  /** When each invalid file or directory was first found to be invalid, on the monotonic clock. */
  let invalidSince = new Map<string, number>();

  return {
    problems: () => read().problems.filter(isNew),
    generation: () => generation,
    poll(mayAdd) {
      const found = read();
      const lost = checkDirectoryExists();
      const canAddKeys = mayAdd && lost.length === 0;
      if (canAddKeys && last?.found === found) return { ...last.look, ring: null };
      generation += 1;
      const { files, problems: all, warnings: doubts } = found;
      const problems = all.filter(isNew);
      // An unmounted file system looks like an empty directory. In that case, do not treat the key files as deleted.
      const isUnmounted = lost.length > 0 && ![join(path, "peers.txt"), ...files.keys()].some(existsSync);
      const now = performance.now();
      invalidSince = new Map(problems.map(({ file }) => [file, invalidSince.get(file) ?? now]));
      const isInGrace = (file: string): boolean =>
        now - (invalidSince.get(file) ?? -Infinity) < WRITE_GRACE_MS;
      const keepsPrevious = (file: string): boolean =>
        isUnmounted || isInGrace(file) || isInGrace(dirname(file));
      const next = new Map<string, KeyFile>();
      for (const file of new Set([...files.keys(), ...current.keys()])) {
        const content = (keepsPrevious(file) ? current : files).get(file);
        if (content !== undefined) next.set(file, content);
      }
      current = next;
      if (canAddKeys) granted = current;
      const active = canAddKeys ? current : withoutNewKeys(current, granted);
      const ring = buildKeyRing(active);
      const [before, text] = [activeRingText, serialiseKeyRing(ring)];
      activeRingText = text;
      const warnings = [
        ...all.filter((each) => !isNew(each)),
        ...doubts.filter(({ what }) => what === MISSING_NEWLINE_WARNING),
      ];
      const result = {
        ring: text === before ? null : ring,
        problems: [...problems, ...lost],
        warnings,
      };
      last = canAddKeys && ![...invalidSince.keys()].some(isInGrace) ? { found, look: result } : null;
      return result;
    },
  };
}

/**
 * Keeps only keys in both `now` and `before`, with the earlier expiry. Retired keys grant no client access, so they
 * apply at once.
 */
function withoutNewKeys(now: KeyFiles, before: KeyFiles): KeyFiles {
  const files = new Map<string, KeyFile>();
  for (const [path, file] of now) {
    const old = file.isRetired ? file : before.get(path);
    if (old === undefined) continue;
    const expiries = expiryByKey(old);
    const both = [...expiryByKey(file)].flatMap(([key, until]) => {
      const expiry = expiries.get(key);
      return expiry === undefined ? [] : [{ key, until: Math.min(until, expiry) }];
    });
    const keys = both.filter(({ until }) => until === NEVER).map(({ key }) => key);
    files.set(path, { ...old, keys, ending: both.filter(({ until }) => until !== NEVER) });
  }
  return files;
}

const NEVER = Number.POSITIVE_INFINITY;

function expiryByKey({ keys, ending: expiring }: KeyFile): ReadonlyMap<KeyFile["keys"][number], number> {
  return new Map([
    ...keys.map((key) => [key, NEVER] as const),
    ...expiring.map(({ key, until }) => [key, until] as const),
  ]);
}

/** Identifies a problem without its line number, which changes when the lines above it are edited. */
function problemIdentity({ file, what }: ConfigProblem): string {
  return `${file}: ${what}`;
}

function serialiseKeyRing({ master, named, ending: expiring, comments }: KeyRing): string {
  return JSON.stringify([master, [...named], expiring, [...(comments ?? [])]]);
}
