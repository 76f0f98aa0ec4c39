/**
 * Clients that upload, as plans draw them besides the uploads of each run: one uploads a changed directory again, and one has
 * troubles, where its disk fails or is slow, or what servers send it is damaged.
 */
import { below, chance, type Prng } from "../../kernel/prng.ts";
import { SMALL_CHANGES } from "../disk/content.ts";
import { one } from "./dice.ts";
import type { UploadVerb, Verb } from "../script/script.ts";
import { MILLISECOND } from "../world/timeline.ts";

const CACHED = 15; // one in so many runs has a client that keeps digests
const CHANGING = 3; // one in so many runs with faults has a client whose source changes during the scan
const EMPTY = 24; // one in so many runs has one whose directory is empty
const HALF = 2; // one in so many runs without other faults has a client that ends half way
const TROUBLED = 14; // one in so many runs has such a client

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
    // Of fewer files no digests are kept.
    const files = 256 + below(stream, 40);
    const path = plain.mode === "append" ? `${plain.path}c${nth}` : `${plain.path}c`;
    const content = 60 + nth;
    const sizes = { content, files, bytes: 200 };
    add(time, { ...plain, ...sizes, client: "c75", path, old: null, skew: 0, caches: true });
    time += (500 + below(stream, 3_000)) * MILLISECOND;
  }
}

/** Another job switches the branch while a client scans its source, once or repeatedly. Some clients have a digest cache. */
export function addChanging({ draw, uploads, add }: ClientOptions): void {
  const stream = draw("changing");
  if (!chance(stream, 1, CHANGING)) return;
  const { at, verb } = one(stream, uploads);
  const { confirm: _, ...plain } = verb;
  const bits = below(stream, 2 ** SMALL_CHANGES.bits);
  // Few differences: any changed file content already fails its digest, and would hide a missed name or link.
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

/** A build has failed and left an empty directory, which must not take the place of the image. */
export function addEmpty({ draw, uploads, add }: ClientOptions): void {
  const stream = draw("empty");
  if (!chance(stream, 1, EMPTY)) return;
  const { at, verb } = one(stream, uploads);
  const later = at + below(stream, 6_000) * MILLISECOND;
  const { confirm: _, ...plain } = verb;
  add(later, { ...plain, client: "c74", content: 0, files: 0, old: null, skew: 0, isEmpty: true });
}

/** A client names all servers, and sends a large image to more of them than others. */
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

/** A client ends half way, and nothing else goes wrong: some time later its path takes another image. */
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
    // What a killed program has handed to its system still arrives.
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
      // While it reads its directory.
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
      // While it sends it.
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
