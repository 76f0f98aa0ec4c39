/** Tests that the history page names the keys that signed each version, and reports whether they are still accepted. */
import { generateKeyPairSync, sign } from "node:crypto";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, expect, test } from "vitest";
import { formatSignerNames } from "../../../../../adapters/client/report/notices/version-provenance.ts";
import { identifySigner } from "../../../../../adapters/client/trust/identify-signer.ts";
import { openKnownKeys } from "../../../../../adapters/daemon/monitoring/known-keys.ts";
import { withVersionSigners } from "../../../../../adapters/daemon/monitoring/version-signers.ts";
import type { KeyRing } from "../../../../../kernel/boundary/config.ts";
import type { JsonPage } from "../../../../../kernel/boundary/status/status-page-parser.ts";
import { type ListedVersion, parseListedVersions } from "../../../../../kernel/client/survey/survey.ts";
import type { VPath } from "../../../../../kernel/core/model/ids.ts";
import { signedBytes } from "../../../../../kernel/server/monitoring/status/status.ts";
import type { PublicKey } from "../../../../../kernel/signatures/public-key.ts";

const [PATH, IMAGE, TIMESTAMP] = ["/site/a" as VPath, "1".repeat(64), "2026-01-01T00:00:00.000Z"];

type Signer = { readonly key: PublicKey; readonly comment: string; readonly signature: string };

function createSigner(comment: string): Signer {
  const { publicKey, privateKey } = generateKeyPairSync("ed25519");
  const key = publicKey.export({ type: "spki", format: "der" }).subarray(-32).toString("hex") as PublicKey;
  const payload = signedBytes(PATH, { image: IMAGE, signatures: [{ timestamp: TIMESTAMP, signature: "" }] });
  const signature = sign(null, payload ?? Buffer.alloc(0), privateKey).toString("base64");
  return { key, comment, signature: `ssh-ed25519 ${signature}` };
}
const [ALICE, BOB] = [createSigner("alice"), createSigner("bob")];

let db = "";
beforeEach(() => void (db = mkdtempSync(join(tmpdir(), "ciruela-known-keys-"))));
afterEach(() => rmSync(db, { recursive: true }));

/** Starts a server whose current version has these signers. The result renders its page, given the accepted keys. */
function startServer(...signers: readonly Signer[]): (...accepted: readonly Signer[]) => JsonPage {
  const signatures = signers.map(({ signature }) => ({ timestamp: TIMESTAMP, signature }));
  const rememberKeys = openKnownKeys(db);
  let ring: KeyRing;
  const page = withVersionSigners(
    () => ({ path: PATH, versions: [{ image: IMAGE, state: "present", first: null, signatures }] }),
    () => rememberKeys(ring),
    () => ring.master,
  );
  return (...accepted) => {
    const comments = new Map(accepted.map(({ key, comment }) => [key, comment]));
    ring = { master: [...comments.keys()], named: new Map(), ending: [], comments };
    return page("/history/site/a/") as JsonPage;
  };
}

async function namesOn(page: JsonPage, ...trusted: readonly Signer[]): Promise<string> {
  const [version] = parseListedVersions(page, PATH) as [ListedVersion];
  const trust = { keys: trusted.map(({ key }) => key), mustBeSigned: false };
  return formatSignerNames(await identifySigner(version, trust));
}

test("a version is no longer authorised once its key is revoked, although its signer is cached", () => {
  const pageWith = startServer(ALICE);
  expect(pageWith(ALICE)).toMatchObject({ is_authorised: true });
  expect(pageWith()).toMatchObject({ is_authorised: false });
});

test("a revoked key keeps its comment and fingerprint after a restart", async () => {
  expect(await namesOn(startServer(ALICE)(ALICE, BOB))).toBe("alice");
  expect(await namesOn(startServer(ALICE)(BOB))).toMatch(/^alice \(SHA256:\S+, revoked\)$/);
});

test.each(["{", "null", '{"no key":1}'])(
  "ignores the damaged key list %s, and recognises a key that is added later",
  async (text) => {
    writeFileSync(join(db, "known-keys.json"), text);
    const pageWith = startServer(ALICE);
    expect(await namesOn(pageWith(BOB))).toBe("unknown key (revoked)");
    expect(await namesOn(pageWith(BOB, ALICE))).toBe("alice");
  },
);

test("names both signers whichever of them the user trusts, and one valid signature keeps the version authorised", async () => {
  const pageWith = startServer(ALICE, BOB);
  for (const trusted of [[], [ALICE], [BOB]])
    expect(await namesOn(pageWith(ALICE, BOB), ...trusted)).toBe("alice and bob");
  expect(await namesOn(pageWith(BOB))).toMatch(/^alice \(SHA256:\S+, revoked\) and bob$/);
  expect(parseListedVersions(pageWith(BOB), PATH)).toMatchObject([{ isRevoked: false }]);
});
