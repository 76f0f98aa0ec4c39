/**
 * Reloads the public SSH keys while the server runs. Each file is handled separately. An invalid file keeps its
 * previous keys, because half a list would lock users out. A key removed from a valid file is revoked, whatever is
 * wrong with other files.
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
import { type ConfigProblem, quoteForMessage } from "../../config/config-problem.ts";
import { MISSING_NEWLINE_WARNING, printFingerprint } from "../../crypto/ssh-keys/public-keys.ts";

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
  /**
   * For each invalid key file or directory, a message that names the keys which cannot be revoked until the error is
   * fixed.
   */
  readonly lingering: ReadonlyMap<string, string>;
};

/** Creates the reloader. `checkDirectoryExists` returns a problem if the configuration directory or its `configs/` is missing. */
export function createLiveKeys(path: string, checkDirectoryExists: () => readonly ConfigProblem[]): LiveKeys {
  const read = createKeyFilePoller(path);
  const start = read();
  const startupProblems = new Set(start.problems.map(problemIdentity));
  const isNew = (problem: ConfigProblem): boolean => !startupProblems.has(problemIdentity(problem));
  /** The last valid content of each key file. */
  let lastValid = start.files;
  /**
   * A snapshot of `lastValid` from the last poll that was allowed to add keys. Keys that are not in it stay inactive
   * until the next such poll.
   */
  let granted = start.files;
  let activeRingText: string | null = null;
  /**
   * The result of the last poll, reused while the key files are unchanged. Null if that poll was not allowed to add
   * keys.
   */
  let last: { readonly found: LoadedKeyFiles; readonly look: KeyPollResult } | null = null;
  let generation = 0;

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
      const invalidPaths = new Set(problems.map(({ file }) => file));
      const keepsPrevious = (file: string): boolean =>
        isUnmounted || invalidPaths.has(file) || invalidPaths.has(dirname(file));
      const next = new Map<string, KeyFile>();
      for (const file of new Set([...files.keys(), ...lastValid.keys()])) {
        const content = (keepsPrevious(file) ? lastValid : files).get(file);
        if (content !== undefined) next.set(file, content);
      }
      lastValid = next;
      if (canAddKeys) granted = lastValid;
      const active = canAddKeys ? lastValid : withoutNewKeys(lastValid, granted);
      const ring = buildKeyRing(active);
      const [before, text] = [activeRingText, serialiseKeyRing(ring)];
      activeRingText = text;
      const warnings = [
        ...all.filter((each) => !isNew(each)),
        ...doubts.filter(({ what }) => what === MISSING_NEWLINE_WARNING),
      ];
      const lingering = findLingeringKeys(active, files, invalidPaths);
      const result = {
        ring: text === before ? null : ring,
        problems: [...problems, ...lost],
        warnings,
        lingering,
      };
      last = canAddKeys ? { found, look: result } : null;
      return result;
    },
  };
}

const NAMED_KEYS_MAX = 10; // Most keys to name in the message for one invalid file.

/**
 * Finds the keys that stay active only because their file is invalid: the file's valid lines omit them or give them an
 * earlier expiry.
 */
function findLingeringKeys(
  active: KeyFiles,
  written: KeyFiles,
  invalidPaths: ReadonlySet<string>,
): KeyPollResult["lingering"] {
  const names = new Map<string, readonly string[]>();
  for (const [path, file] of active) {
    const cause = [path, dirname(path)].find((each) => invalidPaths.has(each));
    if (cause === undefined) continue;
    const now = written.get(path);
    const expiries = now === undefined ? null : expiryByKey(now);
    const own = [...expiryByKey(file)]
      .filter(([key, until]) => until > (expiries?.get(key) ?? -NEVER))
      .map(([key]) => {
        const comment = file.comments.get(key);
        return comment === undefined
          ? printFingerprint(key)
          : `${quoteForMessage(comment)} (${printFingerprint(key)})`;
      });
    if (own.length > 0) names.set(cause, [...(names.get(cause) ?? []), ...own]);
  }
  return new Map(
    Array.from(names, ([cause, all]) => {
      const rest = all.length > NAMED_KEYS_MAX ? ` and ${all.length - NAMED_KEYS_MAX} more` : "";
      return [
        cause,
        `keys that remain valid only because of this error: ${all.slice(0, NAMED_KEYS_MAX).join(", ")}${rest}`,
      ];
    }),
  );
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
