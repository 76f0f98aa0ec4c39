/**
 * Generates uploads that exercise the client: repeated uploads with a digest cache, a source directory that changes or
 * is empty, a client that is killed halfway, and faults on the client's disk or link.
 */
import { below, chance, type Prng } from "../../kernel/prng.ts";
import { SMALL_CHANGES } from "../disk/content.ts";
import { one } from "./dice.ts";
import type { UploadVerb, Verb } from "../script/script.ts";
import { MILLISECOND } from "../world/timeline.ts";

const CACHED = 15; // One in this many runs has a client with a digest cache.
const CHANGING = 3; // One in this many runs with faults has a client whose source changes during the scan.
const EMPTY = 24; // One in this many runs has a client with an empty source directory.
const HALF = 2; // One in this many fault-free runs has a client that is killed halfway.
const TROUBLED = 14; // One in this many runs injects a fault into a client.

export type ClientOptions = {
  readonly draw: (...identity: readonly string[]) => Prng;
  readonly uploads: readonly { readonly at: number; readonly verb: UploadVerb }[];
  readonly add: (at: number, verb: Verb) => void;
};

export function addCached({ draw, uploads, add }: ClientOptions): void {
  const stream = draw("cached");
  if (!chance(stream, 1, CACHED)) return;
  const { at, verb } = one(stream, uploads);
  const { confirm: _, ...plain } = verb;
  let time = at;
  for (let nth = 1; nth <= 2 + below(stream, 2); nth++) {
    // The client caches digests only for directories with at least 256 files.
    const files = 256 + below(stream, 40);
    const path = plain.mode === "append" ? `${plain.path}c${nth}` : `${plain.path}c`;
    const content = 60 + nth;
    const sizes = { content, files, bytes: 200 };
    add(time, { ...plain, ...sizes, client: "c75", path, old: null, skew: 0, caches: true });
    time += (500 + below(stream, 3_000)) * MILLISECOND;
  }
}

/**
 * Adds an upload whose source directory switches content during the scan, once or repeatedly. Some of these clients
 * have a digest cache.
 */
export function addChanging({ draw, uploads, add }: ClientOptions): void {
  const stream = draw("changing");
  if (!chance(stream, 1, CHANGING)) return;
  const { at, verb } = one(stream, uploads);
  const { confirm: _, ...plain } = verb;
  const bits = below(stream, 2 ** SMALL_CHANGES.bits);
  // Keep the differences small, because any changed file already fails its digest check and would mask an undetected
  // name or link change.
  const flipped = (1 << below(stream, SMALL_CHANGES.bits)) | (1 << below(stream, SMALL_CHANGES.bits));
  const isCached = plain.mode === "replace" && chance(stream, 1, 6);
  const sizes = isCached
    ? { files: 256, bytes: 20, caches: true as const }
    : { files: below(stream, 6), bytes: 20 };
  const upload = { ...plain, ...sizes, client: "c73", path: `${plain.path}s`, old: null, skew: 0 };
  const other = SMALL_CHANGES.from + (bits ^ flipped);
  if (isCached) add(at, { ...upload, content: other });
  const switches = one(stream, [1, 1, 2, 3, 40]);
  const every = 1 + below(stream, isCached ? 400 : 150);
  add(at + 1_500 * MILLISECOND, { ...upload, content: SMALL_CHANGES.from + bits, other, switches, every });
}

/** Adds an upload of an empty directory, as after a failed build. It must not replace the existing image. */
export function addEmpty({ draw, uploads, add }: ClientOptions): void {
  const stream = draw("empty");
  if (!chance(stream, 1, EMPTY)) return;
  const { at, verb } = one(stream, uploads);
  const later = at + below(stream, 6_000) * MILLISECOND;
  const { confirm: _, ...plain } = verb;
  add(later, { ...plain, client: "c74", content: 0, files: 0, old: null, skew: 0, isEmpty: true });
}

/**
 * Adds a large upload that names every server, so that the client sends to more servers than it does for small images.
 */
export function addToAll({
  draw,
  servers,
  uploads,
  add,
}: ClientOptions & { readonly servers: readonly string[] }): void {
  const stream = draw("to all");
  const { at, verb } = one(stream, uploads);
  const { confirm: _, ...plain } = verb;
  const large = { content: 81, files: 4 + below(stream, 6), bytes: 70_000, path: `${plain.path}e` };
  const later = at + below(stream, 4_000) * MILLISECOND;
  add(later, { ...plain, ...large, client: "c84", old: null, skew: 0, key: "known", to: servers });
}

/**
 * Adds a client that is killed halfway through an otherwise fault-free upload, and a later upload of another image to
 * the same path.
 */
export function addHalf({
  draw,
  servers,
  uploads,
  add,
}: ClientOptions & { readonly servers: readonly string[] }): void {
  const stream = draw("half");
  if (!chance(stream, 1, HALF)) return;
  const { at, verb } = one(stream, uploads);
  const { confirm: _, looks: __, ...plain } = verb;
  const first: UploadVerb = {
    ...plain,
    client: "c55",
    path: `${plain.path}h`,
    content: 55,
    // Use a large image, because data that a killed process has already passed to the operating system is still
    // delivered.
    files: 6,
    bytes: 1_000_000,
    mode: "append",
    skew: 0,
    key: "known",
    old: null,
    to: [one(stream, servers)],
  };
  add(at, first);
  add(at, { kind: "rate", host: "c55", up: 1_000 + below(stream, 3_000), down: 0 });
  add(at + (300 + below(stream, 900)) * MILLISECOND, { kind: "crash", host: "c55", disk: "kept" });
  const later = at + (32_000 + below(stream, 30_000)) * MILLISECOND;
  add(later, { ...first, client: "c56", content: 56, files: 2, bytes: 200, to: [one(stream, servers)] });
}

export function addClientTrouble({ draw, uploads, add }: ClientOptions): void {
  const stream = draw("clients");
  if (!chance(stream, 1, TROUBLED)) return;
  const { at, verb } = one(stream, uploads);
  const { client: host } = verb;
  const server = one(stream, verb.to);
  switch (below(stream, 4)) {
    case 0: {
      // Fail a disk call while the client scans its directory.
      const call = one(stream, [
        "list",
        "stat",
        "open_directory",
        "open_file",
        "read",
        "digest_blocks",
      ] as const);
      const code = one(stream, ["io", "not_permitted", "too_many_open"] as const);
      return add(at - MILLISECOND, { kind: "fail", host, call, code, count: 1 + below(stream, 3) });
    }
    case 1: {
      // Fail a disk call while the client sends blocks.
      const call = one(stream, ["open_file", "read"] as const);
      const deed = { kind: "fail", host, call, code: "io", count: 1 + below(stream, 40) } as const;
      return add(at, { kind: "when", host: server, phase: "fetching", nth: 1, call: null, delay: 0, deed });
    }
    case 2: {
      const flip = { hits: 10 + below(stream, 40), outOf: 100 };
      return add(at, { kind: "link", from: server, to: host, flip });
    }
    default:
      return add(at, { kind: "slow", host, factor: 100 + below(stream, 20_000) });
  }
}
