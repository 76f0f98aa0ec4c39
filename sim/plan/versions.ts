/**
 * Generates uploads for servers that retain previous versions, followed by rollbacks and partial uploads from clients
 * that lack the full tree.
 */
import { below, chance, type Prng } from "../../kernel/prng.ts";
import { one } from "./dice.ts";
import type { UploadVerb, Verb } from "../script/script.ts";
import { MILLISECOND } from "../world/timeline.ts";

export type VersionsOptions = {
  readonly draw: (...identity: readonly string[]) => Prng;
  readonly servers: readonly string[];
  readonly uploads: readonly { readonly at: number; readonly verb: UploadVerb }[];
  readonly randomTime: (stream: Prng) => number;
  readonly add: (at: number, verb: Verb) => void;
};

const KEEPING = 5; // In one in this many runs, servers retain previous versions.
const VERSIONS_MAX = 3;
const ALIKE = 3; // One in this many versions has one more file than the others.

const CHANGED = 2; // One in this many of these runs has a partial upload, as from a writable mount.

/** Sometimes adds a series of versions, and returns how many the servers retain. Returns null if it added nothing. */
export function addVersions({ draw, servers, uploads, randomTime: moment, add }: VersionsOptions): number | null {
  const stream = draw("versions");
  if (!chance(stream, 1, KEEPING)) return null;
  const versions = 1 + below(stream, VERSIONS_MAX);
  const { confirm: _, looks: __, ...plain } = one(stream, uploads).verb;
  const size = { files: 1 + below(stream, 8), bytes: one(stream, [200, 20_000, 150_000]) };
  const upload = (nth: number, more: Partial<UploadVerb>): UploadVerb => ({
    ...plain,
    ...size,
    client: `c${60 + nth}`,
    content: 400 + nth,
    old: null,
    skew: 0,
    frozen: false,
    key: "known",
    to: [one(stream, servers)],
    ...more,
  });
  const count = 2 + below(stream, versions);
  let at = moment(stream);
  for (let nth = 1; nth <= count; nth++) {
    add(at, upload(nth, chance(stream, 1, ALIKE) ? { files: size.files + 1 } : {}));
    at += (500 + below(stream, 3_000)) * MILLISECOND;
  }
  for (let nth = 1; nth <= 1 + below(stream, 2); nth++) {
    const back = 1 + below(stream, count);
    const client = `c${69 + nth}`;
    // The rollback is either conditional on the current version, as the real command makes it, or unconditional.
    const old = chance(stream, 1, 2) && back !== count ? `c${60 + count}` : null;
    add(at, upload(back, { client, back: `c${60 + back}`, old }));
    at += (500 + below(stream, 3_000)) * MILLISECOND;
  }
  if (plain.mode === "replace" && chance(stream, 1, CHANGED)) {
    // Base the partial upload on the last uploaded version, or on the retained version before it.
    const old = `c${60 + count - below(stream, 2)}`;
    add(at, upload(count + 1, { client: "c59", files: size.files + below(stream, 2), old, isPart: true }));
  }
  return versions;
}
