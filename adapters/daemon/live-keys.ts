/**
 * SSH keys while the server runs. Each file counts by itself: a wrong one keeps its previous keys, since half a list would lock out
 * users, and a sound one ends the keys that it has no more, whatever is wrong with others.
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
  /** The errors that were not there at the start. */
  problems(): readonly Problem[];
  /** @param mayAdd  false: keys only end, and new ones wait */
  look(mayAdd: boolean): KeysLook;
  /** Grows with each look that may have found other files. */
  edition(): number;
};

export type KeysLook = {
  /** Null: no change. */
  readonly ring: KeyRing | null;
  readonly problems: readonly Problem[];
  /** Invalid lines of the start, and joined ones: the other keys of their files are active, also after a change. */
  readonly warnings: readonly Problem[];
  /** For each wrong file or folder that has any: the keys that stay only because it is wrong, in words. */
  readonly outlasting: ReadonlyMap<string, string>;
};

/** @param lostFolder  says that the configuration folder, or its `configs/`, is missing */
export function createLiveKeys(path: string, lostFolder: () => readonly Problem[]): LiveKeys {
  const read = followKeyFiles(path);
  const start = read();
  const known = new Set(start.problems.map(wordsOf));
  const isNew = (problem: Problem): boolean => !known.has(wordsOf(problem));
  /** The last sound content of each file. */
  let sound = start.files;
  /** The same when keys could last be added. */
  let granted = start.files;
  let told: string | null = null;
  /** The last look, if it could add keys: the same files give the same again. */
  let last: { readonly found: FoundKeyFiles; readonly look: KeysLook } | null = null;
  let edition = 0;

  return {
    problems: () => read().problems.filter(isNew),
    edition: () => edition,
    look(mayAdd) {
      const found = read();
      const lost = lostFolder();
      const isWhole = mayAdd && lost.length === 0;
      if (isWhole && last?.found === found) return { ...last.look, ring: null };
      edition += 1;
      const { files, problems: all, warnings: doubts } = found;
      const problems = all.filter(isNew);
      // A file system that is not mounted leaves a folder without files: then none of them was deleted.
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
        outlasting,
      };
      last = isWhole ? { found, look } : null;
      return look;
    },
  };
}

const NAMED_MAX = 10; // keys of one wrong file

/** Active keys that the sound lines of their file lack, or let end earlier. */
function outlastingIn(
  active: KeyFiles,
  written: KeyFiles,
  wrong: ReadonlySet<string>,
): KeysLook["outlasting"] {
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

/** The keys that a file has both times, each until the earlier date. Retired keys let no client in, so they need not wait. */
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

/** Without its place, which moves with the lines above it. */
function wordsOf({ file, what }: Problem): string {
  return `${file}: ${what}`;
}

function textOfRing({ master, named, ending, comments }: KeyRing): string {
  return JSON.stringify([master, [...named], ending, [...(comments ?? [])]]);
}
