/**
 * A signature does not identify its key. These tests count the verifications that a server needs to find the key among
 * a thousand.
 */
import { expect, test } from "vitest";
import type { PublicKey } from "../../../../kernel/signatures/public-key.ts";
import { equalBytes, fromHex } from "../../../../kernel/core/base/text.ts";
import { createRig, imageOf, pathOf, type Rig, START_WALL_MS } from "../node-rig.ts";

const KEYS = Array.from({ length: 1_000 }, (_, at) => imageOf(at + 1) as string as PublicKey);

function rigWithManyKeys(): Rig {
  const rig = createRig();
  rig.start();
  rig.feed({ kind: "keys_changed", keys: { master: KEYS, named: new Map(), ending: [] } });
  rig.open(2);
  return rig;
}

/**
 * Uploads with fake signatures, each of which is its key repeated twice. Returns the numbers of verifications and of
 * stored signatures.
 */
function upload(rig: Rig, ...signers: readonly number[]): { checks: number; kept: number } {
  const signatures = signers.map((at) => fromHex(imageOf(at + 1).repeat(2)));
  const id = rig.all.length;
  const version = { path: pathOf(`a${id}`), image: imageOf(id), timestamp: START_WALL_MS, signatures };
  let effects = rig.request(2, id, { type: "ReplaceDir", oldImage: null, ...version });
  let checks = 0;
  for (let [first] = effects; first?.kind === "verify"; [first] = effects) {
    checks += first.checks.length;
    const holds = first.checks.map(({ publicKey, signature }) =>
      equalBytes(publicKey, signature.subarray(32)),
    );
    effects = rig.feed({ kind: "verified", op: first.op, holds });
  }
  const uploadRecord = rig.pending.splice(0).find(({ request }) => request.kind === "put_promise")?.request;
  return { checks, kept: uploadRecord?.kind === "put_promise" ? uploadRecord.state.signatures.length : 0 };
}

test("signature verification tries the most recent signer's key first, and then the keys of earlier signers", () => {
  const rig = rigWithManyKeys();
  expect(upload(rig, 999)).toEqual({ checks: 1_000, kept: 1 });
  expect(upload(rig, 999)).toEqual({ checks: 1, kept: 1 });
  expect(upload(rig, 700).kept).toBe(1);
  expect(upload(rig, 999)).toEqual({ checks: 5, kept: 1 });
});

test("a server finds the key of each signature on an upload, and tries each key only once for a signature by an unknown key", () => {
  const rig = rigWithManyKeys();
  upload(rig, 500);
  expect(upload(rig, 5_000, 500, 900)).toEqual({ checks: 2_001, kept: 2 });
  expect(upload(rig, 5_000)).toEqual({ checks: 1_000, kept: 0 });
});

test("stops trusting the most recent signer's key once it is removed", () => {
  const rig = rigWithManyKeys();
  upload(rig, 0);
  rig.feed({ kind: "keys_changed", keys: { master: KEYS.slice(1), named: new Map(), ending: [] } });
  expect(upload(rig, 0)).toEqual({ checks: 999, kept: 0 });
});
