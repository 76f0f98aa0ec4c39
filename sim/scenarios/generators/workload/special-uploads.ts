/**
 * Generates uploads that exercise the client: repeated uploads with a digest cache, a source directory that changes or
 * is empty, a client that is killed halfway, and faults on the client's disk or link.
 */
import { randomBelow, chance, type Prng } from "../../../../kernel/core/base/prng.ts";
import { SMALL_CHANGE_CONTENTS } from "../../../world/disk/content/generated-trees.ts";
import { pickOne } from "../generator-context.ts";
import type { UploadVerb, Verb } from "../../script/script.ts";
import { MILLISECOND } from "../../../world/hosts/timeline.ts";

const DIGEST_CACHE_ONE_IN = 15; // One in this many runs has a client with a digest cache.
const CHANGING_SOURCE_ONE_IN = 3; // One in this many runs with faults has a client whose source changes during the scan.
const EMPTY_SOURCE_ONE_IN = 24; // One in this many runs has a client with an empty source directory.
const KILLED_CLIENT_ONE_IN = 2; // One in this many fault-free runs has a client that is killed halfway.
const CLIENT_FAULT_ONE_IN = 14; // One in this many runs injects a fault into a client.

export type SpecialUploadOptions = {
  readonly draw: (...identity: readonly string[]) => Prng;
  readonly uploads: readonly { readonly at: number; readonly verb: UploadVerb }[];
  readonly add: (at: number, verb: Verb) => void;
};

export function addCachedUploads({ draw, uploads, add }: SpecialUploadOptions): void {
  const stream = draw("cached");
  if (!chance(stream, 1, DIGEST_CACHE_ONE_IN)) return;
  const { at, verb } = pickOne(stream, uploads);
  const { confirm: _, ...baseUpload } = verb;
  let time = at;
  for (let nth = 1; nth <= 2 + randomBelow(stream, 2); nth++) {
    // The client uses its scan cache only for source directories with at least 256 files.
    const files = 256 + randomBelow(stream, 40);
    const path = baseUpload.mode === "append" ? `${baseUpload.path}c${nth}` : `${baseUpload.path}c`;
    const content = 60 + nth;
    const sizes = { content, files, bytes: 200 };
    add(time, { ...baseUpload, ...sizes, client: "c75", path, old: null, skew: 0, caches: true });
    time += (500 + randomBelow(stream, 3_000)) * MILLISECOND;
  }
}

/**
 * Adds an upload whose source directory switches content during the scan, once or repeatedly. Some of these clients
 * have a digest cache.
 */
export function addChangingSource({ draw, uploads, add }: SpecialUploadOptions): void {
  const stream = draw("changing");
  if (!chance(stream, 1, CHANGING_SOURCE_ONE_IN)) return;
  const { at, verb } = pickOne(stream, uploads);
  const { confirm: _, ...baseUpload } = verb;
  const bits = randomBelow(stream, 2 ** SMALL_CHANGE_CONTENTS.bits);
  // Keep the two source trees almost identical. A file with changed content fails its hash check anyway, which would
  // hide a missed change to a name or link.
  const flipped =
    (1 << randomBelow(stream, SMALL_CHANGE_CONTENTS.bits)) |
    (1 << randomBelow(stream, SMALL_CHANGE_CONTENTS.bits));
  const isCached = baseUpload.mode === "replace" && chance(stream, 1, 6);
  const sizes = isCached
    ? { files: 256, bytes: 20, caches: true as const }
    : { files: randomBelow(stream, 6), bytes: 20 };
  const upload = { ...baseUpload, ...sizes, client: "c73", path: `${baseUpload.path}s`, old: null, skew: 0 };
  const other = SMALL_CHANGE_CONTENTS.from + (bits ^ flipped);
  if (isCached) add(at, { ...upload, content: other });
  const switches = pickOne(stream, [1, 1, 2, 3, 40]);
  const every = 1 + randomBelow(stream, isCached ? 400 : 150);
  add(at + 1_500 * MILLISECOND, {
    ...upload,
    content: SMALL_CHANGE_CONTENTS.from + bits,
    other,
    switches,
    every,
  });
}

/** Adds an upload of an empty directory, as after a failed build. It must not replace the existing image. */
export function addEmptyUpload({ draw, uploads, add }: SpecialUploadOptions): void {
  const stream = draw("empty");
  if (!chance(stream, 1, EMPTY_SOURCE_ONE_IN)) return;
  const { at, verb } = pickOne(stream, uploads);
  const later = at + randomBelow(stream, 6_000) * MILLISECOND;
  const { confirm: _, ...baseUpload } = verb;
  add(later, { ...baseUpload, client: "c74", content: 0, files: 0, old: null, skew: 0, isEmpty: true });
}

/**
 * Adds a large upload that names every server, so that the client sends to more servers than it does for small images.
 */
export function addUploadToAllServers({
  draw,
  servers,
  uploads,
  add,
}: SpecialUploadOptions & { readonly servers: readonly string[] }): void {
  const stream = draw("to all");
  const { at, verb } = pickOne(stream, uploads);
  const { confirm: _, ...baseUpload } = verb;
  const large = {
    content: 81,
    files: 4 + randomBelow(stream, 6),
    bytes: 70_000,
    path: `${baseUpload.path}e`,
  };
  const later = at + randomBelow(stream, 4_000) * MILLISECOND;
  add(later, { ...baseUpload, ...large, client: "c84", old: null, skew: 0, key: "known", to: servers });
}

/**
 * Adds a client that is killed halfway through an otherwise fault-free upload, and a later upload of another image to
 * the same path.
 */
export function addKilledUpload({
  draw,
  servers,
  uploads,
  add,
}: SpecialUploadOptions & { readonly servers: readonly string[] }): void {
  const stream = draw("half");
  if (!chance(stream, 1, KILLED_CLIENT_ONE_IN)) return;
  const { at, verb } = pickOne(stream, uploads);
  const { confirm: _, looks: __, ...baseUpload } = verb;
  const first: UploadVerb = {
    ...baseUpload,
    client: "c55",
    path: `${baseUpload.path}h`,
    content: 55,
    // Use a large image, so that the kill interrupts the upload. Data that the client has already passed to the
    // operating system is still delivered.
    files: 6,
    bytes: 1_000_000,
    mode: "append",
    skew: 0,
    key: "known",
    old: null,
    to: [pickOne(stream, servers)],
  };
  add(at, first);
  add(at, { kind: "rate", host: "c55", up: 1_000 + randomBelow(stream, 3_000), down: 0 });
  add(at + (300 + randomBelow(stream, 900)) * MILLISECOND, { kind: "crash", host: "c55", disk: "kept" });
  const later = at + (32_000 + randomBelow(stream, 30_000)) * MILLISECOND;
  add(later, { ...first, client: "c56", content: 56, files: 2, bytes: 200, to: [pickOne(stream, servers)] });
}

export function addClientFault({ draw, uploads, add }: SpecialUploadOptions): void {
  const stream = draw("clients");
  if (!chance(stream, 1, CLIENT_FAULT_ONE_IN)) return;
  const { at, verb } = pickOne(stream, uploads);
  const { client: host } = verb;
  const server = pickOne(stream, verb.to);
  switch (randomBelow(stream, 4)) {
    case 0: {
      // Fail a disk call while the client scans its directory.
      const call = pickOne(stream, [
        "list",
        "stat",
        "open_directory",
        "open_file",
        "read",
        "digest_blocks",
      ] as const);
      const code = pickOne(stream, ["io", "not_permitted", "too_many_open"] as const);
      return add(at - MILLISECOND, { kind: "fail", host, call, code, count: 1 + randomBelow(stream, 3) });
    }
    case 1: {
      // Fail a disk call while the client sends blocks.
      const call = pickOne(stream, ["open_file", "read"] as const);
      const action = { kind: "fail", host, call, code: "io", count: 1 + randomBelow(stream, 40) } as const;
      return add(at, {
        kind: "when",
        host: server,
        phase: "fetching",
        nth: 1,
        call: null,
        delay: 0,
        deed: action,
      });
    }
    case 2: {
      const flip = { hits: 10 + randomBelow(stream, 40), outOf: 100 };
      return add(at, { kind: "link", from: server, to: host, flip });
    }
    default:
      return add(at, { kind: "slow", host, factor: 100 + randomBelow(stream, 20_000) });
  }
}
