/**
 * Tests when expiring and retired upload keys are accepted, for uploads from clients and for versions replicated from
 * peers.
 */
import { expect, test } from "vitest";
import { directoryConfig, type ExpiringKey } from "../../../../../../kernel/boundary/config.ts";
import type { Address, ConnId, MonoMs, UnixMs } from "../../../../../../kernel/core/model/ids.ts";
import { authorisedKeysFor } from "../../../../../../kernel/server/cluster/auth/authorised-keys.ts";
import type { UploadSender } from "../../../../../../kernel/server/state/replication/admission.ts";
import type { PublicKey } from "../../../../../../kernel/signatures/public-key.ts";
import type { RootName } from "../../../../../../kernel/storage/io/syscall-types.ts";
import { imageOf } from "../../../node-rig.ts";

const KEY = "22".repeat(32) as PublicKey;
const EXPIRY_MS = 1_000_000;
const CLIENT: UploadSender = { kind: "client", conn: 2 as ConnId, request: 1, oldImage: null };
const PEER: UploadSender = { kind: "peer", address: "10.0.0.1:1" as Address, listing: "" };

function isKeyTrusted(
  overrides: Partial<ExpiringKey>,
  sender: UploadSender,
  timestamp: number,
  wall: number,
): boolean {
  const directory = directoryConfig({
    key: "site",
    root: "/srv/site" as RootName,
    appendOnly: false,
    numLevels: 1,
    uploadKeys: ["ci"],
    autoClean: false,
    keepListFile: null,
    keepMin: 2,
    keepMax: 100,
    keepRecentMs: 1,
  });
  const ending = [{ key: KEY, until: EXPIRY_MS, name: null, uploads: true, ...overrides }];
  const version = { timestamp, image: imageOf(1), signatures: [] };
  const now = { mono: 0 as MonoMs, wall: wall as UnixMs };
  return authorisedKeysFor(
    { master: [], named: new Map(), ending },
    directory,
    { sender, version },
    now,
  ).includes(KEY);
}

test.each<readonly [string, boolean, Partial<ExpiringKey>, UploadSender, number, number]>([
  ["a client before the expiry", true, {}, CLIENT, EXPIRY_MS, EXPIRY_MS],
  ["a client after the expiry with a backdated signature", false, {}, CLIENT, EXPIRY_MS, EXPIRY_MS + 1],
  ["a client whose signature is dated after the expiry", false, {}, CLIENT, EXPIRY_MS + 1, EXPIRY_MS],
  ["a client when the key is retired", false, { uploads: false }, CLIENT, 1, 1],
  ["a peer's version signed before the expiry", true, {}, PEER, EXPIRY_MS, EXPIRY_MS * 2],
  ["a peer's version signed after the expiry", false, {}, PEER, EXPIRY_MS + 1, EXPIRY_MS * 2],
  ["a peer's version when the key is retired", true, { uploads: false }, PEER, EXPIRY_MS, EXPIRY_MS * 2],
  ["a peer's version when the directory lists the key", true, { name: "ci" }, PEER, EXPIRY_MS, EXPIRY_MS * 2],
  [
    "a peer's version when the key belongs to other directories",
    false,
    { name: "other" },
    PEER,
    EXPIRY_MS,
    EXPIRY_MS * 2,
  ],
])(
  "whether a server trusts a signature from an expiring upload key for %s: %s",
  (_, expected, overrides, sender, timestamp, wall) => {
    expect(isKeyTrusted(overrides, sender, timestamp, wall)).toBe(expected);
  },
);
