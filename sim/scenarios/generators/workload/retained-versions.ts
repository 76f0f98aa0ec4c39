/**
 * Generates uploads for servers that retain previous versions, followed by rollbacks and partial uploads from clients
 * that lack the full tree.
 */
import { randomBelow, chance, type Prng } from "../../../../kernel/core/base/prng.ts";
import { pickOne } from "../generator-context.ts";
import type { UploadVerb, Verb } from "../../script/script.ts";
import { MILLISECOND } from "../../../world/hosts/timeline.ts";

export type RetainedVersionOptions = {
  readonly draw: (...identity: readonly string[]) => Prng;
  readonly servers: readonly string[];
  readonly uploads: readonly { readonly at: number; readonly verb: UploadVerb }[];
  readonly randomTime: (stream: Prng) => number;
  readonly add: (at: number, verb: Verb) => void;
};

const RETENTION_ONE_IN = 5; // In one in this many runs, servers retain previous versions.
const VERSIONS_MAX = 3;
const EXTRA_FILE_ONE_IN = 3; // One in this many versions has one more file than the others.

const PARTIAL_UPLOAD_ONE_IN = 2; // One in this many of these runs has a partial upload, as from a writable mount.

/**
 * Sometimes adds several uploads to one path, and returns how many replaced versions the servers should retain. Returns
 * null if it added none.
 */
export function addRetainedVersions({
  draw,
  servers,
  uploads,
  randomTime,
  add,
}: RetainedVersionOptions): number | null {
  const stream = draw("versions");
  if (!chance(stream, 1, RETENTION_ONE_IN)) return null;
  const versions = 1 + randomBelow(stream, VERSIONS_MAX);
  const { confirm: _, looks: __, ...baseUpload } = pickOne(stream, uploads).verb;
  const size = { files: 1 + randomBelow(stream, 8), bytes: pickOne(stream, [200, 20_000, 150_000]) };
  const upload = (nth: number, overrides: Partial<UploadVerb>): UploadVerb => ({
    ...baseUpload,
    ...size,
    client: `c${60 + nth}`,
    content: 400 + nth,
    old: null,
    skew: 0,
    frozen: false,
    key: "known",
    to: [pickOne(stream, servers)],
    ...overrides,
  });
  const count = 2 + randomBelow(stream, versions);
  let at = randomTime(stream);
  for (let nth = 1; nth <= count; nth++) {
    add(at, upload(nth, chance(stream, 1, EXTRA_FILE_ONE_IN) ? { files: size.files + 1 } : {}));
    at += (500 + randomBelow(stream, 3_000)) * MILLISECOND;
  }
  for (let nth = 1; nth <= 1 + randomBelow(stream, 2); nth++) {
    const back = 1 + randomBelow(stream, count);
    const client = `c${69 + nth}`;
    // The rollback is either conditional on the current version, as the real command makes it, or unconditional.
    const old = chance(stream, 1, 2) && back !== count ? `c${60 + count}` : null;
    add(at, upload(back, { client, back: `c${60 + back}`, old }));
    at += (500 + randomBelow(stream, 3_000)) * MILLISECOND;
  }
  if (baseUpload.mode === "replace" && chance(stream, 1, PARTIAL_UPLOAD_ONE_IN)) {
    // Base the partial upload on the last uploaded version, or on the retained version before it.
    const old = `c${60 + count - randomBelow(stream, 2)}`;
    add(
      at,
      upload(count + 1, { client: "c59", files: size.files + randomBelow(stream, 2), old, isPart: true }),
    );
  }
  return versions;
}
