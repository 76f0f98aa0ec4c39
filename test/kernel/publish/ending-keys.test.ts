/**
 * Tests when expiring and retired upload keys are accepted, for uploads from clients and for versions replicated from
 * peers.
 */
import { expect, test } from "vitest";
import { directoryConfig, type EndingKey } from "../../../kernel/config.ts";
import type { Address, ConnId, MonoMs, UnixMs } from "../../../kernel/ids.ts";
import { keysOf } from "../../../kernel/publish/publish.ts";
import type { Origin } from "../../../kernel/publish/state.ts";
import type { PublicKey } from "../../../kernel/signature/public-key.ts";
import type { RootName } from "../../../kernel/storage/call.ts";
import { imageOf } from "../rig.ts";

const KEY = "22".repeat(32) as PublicKey;
const UNTIL = 1_000_000;
const CLIENT: Origin = { kind: "client", conn: 2 as ConnId, request: 1, oldImage: null };
const PEER: Origin = { kind: "peer", address: "10.0.0.1:1" as Address, listing: "" };

function counts(more: Partial<EndingKey>, origin: Origin, timestamp: number, wall: number): boolean {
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
  const ending = [{ key: KEY, until: UNTIL, name: null, uploads: true, ...more }];
  const version = { timestamp, image: imageOf(1), signatures: [] };
  const now = { mono: 0 as MonoMs, wall: wall as UnixMs };
  return keysOf({ master: [], named: new Map(), ending }, directory, { origin, version }, now).includes(KEY);
}

test.each<readonly [string, boolean, Partial<EndingKey>, Origin, number, number]>([
  ["a client before the expiry", true, {}, CLIENT, UNTIL, UNTIL],
  ["a client after the expiry with a backdated signature", false, {}, CLIENT, UNTIL, UNTIL + 1],
  ["a client whose signature is dated after the expiry", false, {}, CLIENT, UNTIL + 1, UNTIL],
  ["a client when the key is retired", false, { uploads: false }, CLIENT, 1, 1],
  ["a peer's version signed before the expiry", true, {}, PEER, UNTIL, UNTIL * 2],
  ["a peer's version signed after the expiry", false, {}, PEER, UNTIL + 1, UNTIL * 2],
  ["a peer's version when the key is retired", true, { uploads: false }, PEER, UNTIL, UNTIL * 2],
  ["a peer's version when the directory lists the key", true, { name: "ci" }, PEER, UNTIL, UNTIL * 2],
  [
    "a peer's version when the key belongs to other directories",
    false,
    { name: "other" },
    PEER,
    UNTIL,
    UNTIL * 2,
  ],
])("decides whether to trust an expiring key for %s: %s", (_, expected, more, origin, timestamp, wall) => {
  expect(counts(more, origin, timestamp, wall)).toBe(expected);
});
