/**
 * Generates uploads for servers that retain previous versions, followed by rollbacks and partial uploads from clients
 * that lack the full tree.
 */
import type { UploadVerb } from "../../script/script.ts";
import { type ScenarioContext, generatorFor } from "../generator-context.ts";

const RETENTION_ONE_IN = 5; // In one in this many runs, servers retain previous versions.
const VERSIONS_MAX = 3;
const EXTRA_FILE_ONE_IN = 3; // One in this many versions has one more file than the others.

const PARTIAL_UPLOAD_ONE_IN = 2; // One in this many of these runs has a partial upload, as from a writable mount.

/**
 * Sometimes adds several uploads to one path, and returns how many replaced versions the servers should retain. Returns
 * null if it added none.
 */
export function addRetainedVersions(scenario: ScenarioContext): number | null {
  const { add, servers, uploads, below, chance, pick, ms, randomTime } = generatorFor(scenario, "versions");
  if (!chance(1, RETENTION_ONE_IN)) return null;
  const versions = 1 + below(VERSIONS_MAX);
  const { confirm: _, looks: __, ...baseUpload } = pick(uploads).verb;
  const size = { files: 1 + below(8), bytes: pick([200, 20_000, 150_000]) };
  const upload = (nth: number, overrides: Partial<UploadVerb>): UploadVerb => ({
    ...baseUpload,
    ...size,
    client: `c${60 + nth}`,
    content: 400 + nth,
    old: null,
    skew: 0,
    frozen: false,
    key: "known",
    to: [pick(servers)],
    ...overrides,
  });
  const count = 2 + below(versions);
  let at = randomTime();
  for (let nth = 1; nth <= count; nth++) {
    add(at, upload(nth, chance(1, EXTRA_FILE_ONE_IN) ? { files: size.files + 1 } : {}));
    at += ms(500, 3_000);
  }
  for (let nth = 1; nth <= 1 + below(2); nth++) {
    const back = 1 + below(count);
    const client = `c${69 + nth}`;
    // The rollback is either conditional on the current version, as the real command makes it, or unconditional.
    const old = chance(1, 2) && back !== count ? `c${60 + count}` : null;
    add(at, upload(back, { client, back: `c${60 + back}`, old }));
    at += ms(500, 3_000);
  }
  if (baseUpload.mode === "replace" && chance(1, PARTIAL_UPLOAD_ONE_IN)) {
    // Base the partial upload on the last uploaded version, or on the retained version before it.
    const old = `c${60 + count - below(2)}`;
    add(at, upload(count + 1, { client: "c59", files: size.files + below(2), old, isPart: true }));
  }
  return versions;
}
