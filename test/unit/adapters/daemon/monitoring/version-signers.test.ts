/** Tests that the history page reports whether the key that signed the current version is still accepted. */
import { generateKeyPairSync, sign } from "node:crypto";
import { expect, test } from "vitest";
import { withVersionSigners } from "../../../../../adapters/daemon/monitoring/version-signers.ts";
import type { VPath } from "../../../../../kernel/core/model/ids.ts";
import { signedBytes } from "../../../../../kernel/server/monitoring/status/status.ts";
import type { PublicKey } from "../../../../../kernel/signatures/public-key.ts";

test("a version is no longer authorised once its key is revoked, although its signer is cached", () => {
  const { publicKey, privateKey } = generateKeyPairSync("ed25519");
  const key = publicKey.export({ type: "spki", format: "der" }).subarray(-32).toString("hex") as PublicKey;
  const [path, image, timestamp] = ["/site/a" as VPath, "1".repeat(64), "2026-01-01T00:00:00.000Z"];
  const payload = signedBytes(path, { image, signatures: [{ timestamp, signature: "" }] }) ?? Buffer.alloc(0);
  const signature = `ssh-ed25519 ${sign(null, payload, privateKey).toString("base64")}`;
  const versions = [{ image, state: "present", first: null, signatures: [{ timestamp, signature }] }];
  let master = [key];
  const page = withVersionSigners(
    () => ({ path, versions }),
    () => ({ master, named: new Map(), ending: [] }),
    () => master,
  );
  expect(page("/history/site/a/")).toMatchObject({ is_authorised: true });
  master = [];
  expect(page("/history/site/a/")).toMatchObject({ is_authorised: false });
});
