/** Tests the problem that a server reports when it refuses a connection or a watch. */
import { expect, test } from "vitest";
import type { Address, ConnId } from "../../../../../../kernel/core/model/ids.ts";
import { caughtUp, liveness, readiness } from "../../../../../../kernel/server/monitoring/status/health.ts";
import { createRig, pathOf, type Rig, sentFrames } from "../../../node-rig.ts";

const REFUSAL = { kind: "conn_refused", limit: "tcp", host: "10.9.9.8", scope: "total", max: 2_000 } as const;

const problemOf = (rig: Rig): string | undefined => rig.node.problems.list.get("refused connections")?.what;

function advance(rig: Rig, seconds: number): void {
  for (let second = 0; second < seconds; second++) rig.wait(1_000);
}

test("reports refusals as one problem until a minute after the last, and stays healthy", () => {
  const rig = createRig({ peers: 0 });
  rig.start();
  const probe = () => [liveness, readiness, caughtUp].map((each) => each(rig.node));
  const before = probe();
  rig.feed(REFUSAL);
  expect(problemOf(rig)).toMatch(/from 10\.9\.9\.8 at the limit of 2000 TCP connections in total: spread/);
  expect(probe()).toEqual(before);
  advance(rig, 50);
  rig.feed({ ...REFUSAL, host: "10.9.9.9" });
  advance(rig, 55);
  expect([...rig.node.problems.list.keys()]).toEqual(["refused connections"]);
  advance(rig, 10);
  expect(problemOf(rig)).toBeUndefined();
});

test("refuses a new watch session at the limit, but serves existing ones and reuses a closed one's place", () => {
  const rig = createRig({ limits: { watchersMax: 2 } });
  rig.start();
  const [first, second, third] = [2, 4, 6] as [ConnId, ConnId, ConnId];
  for (const conn of [first, second, third])
    rig.feed({
      kind: "conn_open",
      conn,
      address: `10.9.9.8:4000${conn}` as Address,
      side: "accepted",
      offer: "watch",
    });
  let id = 0;
  const watch = (conn: ConnId): unknown => {
    rig.request(conn, ++id, { type: "Watch", add: [pathOf("a")], remove: [] });
    return sentFrames(rig.all, conn).at(-1);
  };
  for (const conn of [first, second, first])
    expect(watch(conn)).toMatchObject({ id, response: { type: "Watch" } });
  expect(problemOf(rig)).toBeUndefined();
  expect(watch(third)).toMatchObject({ response: { type: "Error", text: "too_many_watches" } });
  expect(problemOf(rig)).toMatch(/from 10\.9\.9\.8 at the limit of 2 watching connections, .*LimitNOFILE/);
  rig.feed({ kind: "conn_closed", conn: first, why: "closed" });
  expect(watch(third)).toMatchObject({ response: { type: "Watch" } });
});
