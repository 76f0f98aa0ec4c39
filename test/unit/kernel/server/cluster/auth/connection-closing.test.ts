/** Tests which connections close after a change of the security mode, and exactly when an expiring key loses its connection. */
import { expect, test } from "vitest";
import type { Effect } from "../../../../../../kernel/boundary/effect.ts";
import type { AuthProof } from "../../../../../../kernel/boundary/security-mode.ts";
import type { ConnId } from "../../../../../../kernel/core/model/ids.ts";
import type { PublicKey } from "../../../../../../kernel/signatures/public-key.ts";
import { addressOf, type Rig } from "../../../node-rig.ts";
import { K1, K2, securityOf, startServerInMode } from "./fake-peer.ts";

const [MASTER, GUEST] = ["11".repeat(32) as PublicKey, "22".repeat(32) as PublicKey];
const ROUND_MS = 3_000; // Long enough for a gossip round to be due.

const closedIn = (effects: readonly Effect[]): readonly number[] =>
  effects.flatMap((each) => (each.kind === "close" ? [each.conn] : []));

function accept(rig: Rig, conn: number, proof: AuthProof, offer = ""): void {
  const effects = rig.feed({
    kind: "conn_open",
    conn: conn as ConnId,
    address: addressOf(9),
    side: "accepted",
    proof,
    offer,
  });
  expect(closedIn(effects)).toEqual([]);
}

function setGuestKey(rig: Rig, until: number, uploads = true): readonly Effect[] {
  const ending = [{ key: GUEST, until, name: null, uploads }];
  return rig.feed({ kind: "keys_changed", keys: { master: [MASTER], named: new Map(), ending } });
}

test.each([
  ["closed", [2, 4]],
  ["mixed", []],
] as const)("a reload in %s mode closes the plaintext and unknown-key connections %j", (mode, closed) => {
  const rig = startServerInMode("mixed");
  rig.open(2);
  accept(rig, 4, { by: "user", keys: [GUEST] });
  accept(rig, 6, { by: "user", keys: [GUEST, MASTER] });
  accept(rig, 8, { by: "cluster", key: K1 });
  expect(closedIn(rig.feed({ kind: "security_changed", security: securityOf(mode) }))).toEqual(closed);
});

test.each([
  [-1, [[2], [], []]],
  [0, [[], [2], []]],
  [1, [[], [2], []]],
])(
  "closes a connection once, in the first round after its key expires, %i ms from a round",
  (offsetMs, closed) => {
    const rig = startServerInMode("closed");
    setGuestKey(rig, rig.now().wall + ROUND_MS + offsetMs);
    accept(rig, 2, { by: "user", keys: [GUEST] });
    accept(rig, 4, { by: "user", keys: [MASTER] });
    expect(closed.map(() => closedIn(rig.wait(ROUND_MS)))).toEqual(closed);
  },
);

test("closes every connection of a retired key, although its earlier signatures stay valid", () => {
  const rig = startServerInMode("closed");
  const until = rig.now().wall + 3_600_000;
  setGuestKey(rig, until);
  for (const conn of [2, 4]) accept(rig, conn, { by: "user", keys: [GUEST] });
  expect(closedIn(setGuestKey(rig, until, false))).toEqual([2, 4]);
});

test.each([
  ["gains a key", [K1], [K1, K2], [2]],
  ["loses a key", [K1, K2], [K1], [2]],
  ["changes only its order", [K1, K2], [K2, K1], []],
])(
  "closes the watchers of users without `multiplex` as needed when the key list %s",
  (_, before, after, closed) => {
    const rig = startServerInMode("closed", { security: securityOf("closed", ...before) });
    const user = { by: "user", keys: [MASTER] } as const;
    accept(rig, 2, user, "watch");
    accept(rig, 4, user, "watch, multiplex");
    accept(rig, 6, { by: "cluster", key: K1 }, "watch");
    accept(rig, 8, user, "watch");
    for (const conn of [2, 4, 6]) rig.request(conn, 1, { type: "Watch", add: [], remove: [] });
    const security = securityOf("closed", ...after);
    expect(closedIn(rig.feed({ kind: "security_changed", security }))).toEqual(closed);
  },
);
