/** Servers that keep replaced versions, and clients that bring one back or change one without having its files. */
import { below, chance, type Prng } from "../../kernel/prng.ts";
import { one } from "./dice.ts";
import type { UploadVerb, Verb } from "../script/script.ts";
import { MILLISECOND } from "../world/timeline.ts";

export type VersionsOptions = {
  readonly draw: (...identity: readonly string[]) => Prng;
  readonly servers: readonly string[];
  readonly uploads: readonly { readonly at: number; readonly verb: UploadVerb }[];
  readonly moment: (stream: Prng) => number;
  readonly add: (at: number, verb: Verb) => void;
};

const KEEPING = 5; // one in so many runs has servers that keep versions
const VERSIONS_MAX = 3;
const ALIKE = 3; // one in so many versions has the size of the one before, so that many of its files are the same

const CHANGED = 2; // one in so many such runs has a client that has changed a mounted directory

/** How many versions servers keep; null for none, and then nothing is added. */
export function addVersions({ draw, servers, uploads, moment, add }: VersionsOptions): number | null {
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
    // As the command does it, or without a condition.
    const old = chance(stream, 1, 2) && back !== count ? `c${60 + count}` : null;
    add(at, upload(back, { client, back: `c${60 + back}`, old }));
    at += (500 + below(stream, 3_000)) * MILLISECOND;
  }
  if (plain.mode === "replace" && chance(stream, 1, CHANGED)) {
    // Of the last version that came, or of one that is only kept.
    const old = `c${60 + count - below(stream, 2)}`;
    add(at, upload(count + 1, { client: "c59", files: size.files + below(stream, 2), old, isPart: true }));
  }
  return versions;
}
