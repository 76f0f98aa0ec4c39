/**
 * Reloads the public SSH keys while the server runs. Each file is handled separately. An invalid file keeps its
 * previous keys, because half a list would lock users out. A key removed from a valid file is revoked, whatever is
 * wrong with other files.
 */
import { existsSync } from "node:fs";
import { dirname, join } from "node:path";
import type { KeyRing } from "../../kernel/config.ts";
import {
  type FoundKeyFiles,
  followKeyFiles,
  type KeyFile,
  type KeyFiles,
  ringOf,
} from "../config/key-files.ts";
import { type Problem, shown } from "../config/problem.ts";
import { LINE_END_MISSING, printFingerprint } from "../keys/public.ts";

export type LiveKeys = {
  /** Returns the errors that have appeared since start-up. */
  problems(): readonly Problem[];
  /** Re-reads the key files. If `mayAdd` is false, revocations take effect but new keys are held back. */
  poll(mayAdd: boolean): KeysLook;
  /** Returns a counter that increases whenever a poll may have found changed files. */
  generation(): number;
};

export type KeysLook = {
  /** The new key ring, or null if it has not changed. */
  readonly ring: KeyRing | null;
  readonly problems: readonly Problem[];
  /**
   * Lines that were already invalid at start-up, or are missing a line break. They do not block other keys in the file.
   */
  readonly warnings: readonly Problem[];
  /** For each invalid file or directory, a message naming the keys that stay active only because of the error. */
  readonly lingering: ReadonlyMap<string, string>;
};

/** Creates the reloader. `lostFolder` returns a problem if the configuration directory or its `configs/` is missing. */
export function createLiveKeys(path: string, lostFolder: () => readonly Problem[]): LiveKeys {
  const read = followKeyFiles(path);
  const start = read();
  const known = new Set(start.problems.map(wordsOf));
  const isNew = (problem: Problem): boolean => !known.has(wordsOf(problem));
  /** The last valid content of each key file. */
  let sound = start.files;
  /** The last valid content at the most recent poll that was allowed to add keys. */
  let granted = start.files;
  let told: string | null = null;
  /** Cached result of the last poll, if it could add keys. It is reused while the files are unchanged. */
  let last: { readonly found: FoundKeyFiles; readonly look: KeysLook } | null = null;
  let edition = 0;

  return {
    problems: () => read().problems.filter(isNew),
    generation: () => edition,
    poll(mayAdd) {
      const found = read();
      const lost = lostFolder();
      const isWhole = mayAdd && lost.length === 0;
      if (isWhole && last?.found === found) return { ...last.look, ring: null };
      edition += 1;
      const { files, problems: all, warnings: doubts } = found;
      const problems = all.filter(isNew);
      // An unmounted file system looks like an empty directory. In that case, do not treat the key files as deleted.
      const isGone = lost.length > 0 && ![join(path, "peers.txt"), ...files.keys()].some(existsSync);
      const wrong = new Set(problems.map(({ file }) => file));
      const stays = (file: string): boolean => isGone || wrong.has(file) || wrong.has(dirname(file));
      const next = new Map<string, KeyFile>();
      for (const file of new Set([...files.keys(), ...sound.keys()])) {
        const content = (stays(file) ? sound : files).get(file);
        if (content !== undefined) next.set(file, content);
      }
      sound = next;
      if (isWhole) granted = sound;
      const active = isWhole ? sound : withoutNew(sound, granted);
      const ring = ringOf(active);
      const [before, text] = [told, textOfRing(ring)];
      told = text;
      const warnings = [
        ...all.filter((each) => !isNew(each)),
        ...doubts.filter(({ what }) => what === LINE_END_MISSING),
      ];
      const outlasting = outlastingIn(active, files, wrong);
      const look = {
        ring: text === before ? null : ring,
        problems: [...problems, ...lost],
        warnings,
        lingering: outlasting,
      };
      last = isWhole ? { found, look } : null;
      return look;
    },
  };
}

const NAMED_MAX = 10; // Most keys to name in the message for one invalid file.

/** Finds the active keys that an invalid file's valid lines no longer list, or list with an earlier expiry. */
function outlastingIn(
  active: KeyFiles,
  written: KeyFiles,
  wrong: ReadonlySet<string>,
): KeysLook["lingering"] {
  const names = new Map<string, readonly string[]>();
  for (const [path, file] of active) {
    const cause = [path, dirname(path)].find((each) => wrong.has(each));
    if (cause === undefined) continue;
    const now = written.get(path);
    const ends = now === undefined ? null : endsOf(now);
    const own = [...endsOf(file)]
      .filter(([key, until]) => until > (ends?.get(key) ?? -NEVER))
      .map(([key]) => {
        const comment = file.comments.get(key);
        return comment === undefined ? printFingerprint(key) : `${shown(comment)} (${printFingerprint(key)})`;
      });
    if (own.length > 0) names.set(cause, [...(names.get(cause) ?? []), ...own]);
  }
  return new Map(
    Array.from(names, ([cause, all]) => {
      const rest = all.length > NAMED_MAX ? ` and ${all.length - NAMED_MAX} more` : "";
      return [
        cause,
        `keys that remain valid only because of this error: ${all.slice(0, NAMED_MAX).join(", ")}${rest}`,
      ];
    }),
  );
}

/**
 * Keeps only keys in both `now` and `before`, with the earlier expiry. Retired keys grant no client access, so they
 * apply at once.
 */
function withoutNew(now: KeyFiles, before: KeyFiles): KeyFiles {
  const files = new Map<string, KeyFile>();
  for (const [path, file] of now) {
    const old = file.isRetired ? file : before.get(path);
    if (old === undefined) continue;
    const ends = endsOf(old);
    const both = [...endsOf(file)].flatMap(([key, until]) => {
      const end = ends.get(key);
      return end === undefined ? [] : [{ key, until: Math.min(until, end) }];
    });
    const keys = both.filter(({ until }) => until === NEVER).map(({ key }) => key);
    files.set(path, { ...old, keys, ending: both.filter(({ until }) => until !== NEVER) });
  }
  return files;
}

const NEVER = Number.POSITIVE_INFINITY;

function endsOf({ keys, ending }: KeyFile): ReadonlyMap<KeyFile["keys"][number], number> {
  return new Map([
    ...keys.map((key) => [key, NEVER] as const),
    ...ending.map(({ key, until }) => [key, until] as const),
  ]);
}

/** Identifies a problem without its line number, which changes when the lines above it are edited. */
function wordsOf({ file, what }: Problem): string {
  return `${file}: ${what}`;
}

function textOfRing({ master, named, ending, comments }: KeyRing): string {
  return JSON.stringify([master, [...named], ending, [...(comments ?? [])]]);
}
