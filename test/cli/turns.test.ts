/**
 * Tests that the uploader works in batches when a command has more destinations than a server accepts on one
 * connection.
 */
import { expect, test } from "vitest";
import { type Confirm, succeeded, UPLOADER_DEFAULTS } from "../../kernel/client/uploader.ts";
import { DEFAULT_LIMITS } from "../../kernel/config.ts";
import type { ConnId, MachineId } from "../../kernel/ids.ts";
import { ADDRESSES, Bench, IMAGE } from "./bench.ts";

const COUNT = 25;
const sources = Array.from({ length: COUNT }, (_, at) => `s${at}`);
const inTurns = (hold: readonly string[] = [], confirm: Confirm | null = null): Bench =>
  new Bench(sources, hold, 0, confirm, 0, [], "replace", null, 10);

/**
 * Acts as two servers that accept and complete every upload, and that close connections when the client does. Returns
 * the number of uploads per connection.
 */
function serve(bench: Bench, counts = new Map<ConnId, number>()): Map<ConnId, number> {
  do {
    for (const conn of bench.closed.splice(0)) bench.feed({ kind: "conn_closed", conn, why: "asked" });
    const asked = bench.uploadRequests.map(({ conn, id }, at) => {
      const line = bench.state.links.conns.get(conn);
      const path = bench.state.transfers[line?.calls.get(id)?.tag.at ?? -1]?.job.path;
      bench.accept(at);
      return { conn, path, server: ADDRESSES.findIndex((each) => each === line?.address) };
    });
    bench.uploadRequests.length = 0;
    for (const { conn, path, server } of asked) {
      if (path === undefined) throw new Error("expected an upload request");
      counts.set(conn, (counts.get(conn) ?? 0) + 1);
      const machine = String(server).padStart(32, "0") as MachineId;
      const receipt = { image: IMAGE, path, machine, hostname: `n${server}`, forwarded: false };
      bench.deliver(conn, { kind: "notification", notification: { type: "ReceivedImage", ...receipt } });
    }
  } while (bench.closed.length > 0);
  return counts;
}

const ends = ({ reports }: Bench): readonly string[] =>
  reports.flatMap((each) => (each.type === "finished" ? [each.why] : []));

test("announces each destination once per server, within the per-connection limit", () => {
  const bench = inTurns();
  expect([...serve(bench).values()]).toEqual([10, 10, 10, 10, 5, 5]);
  expect([bench.stopped, succeeded(bench.state), ends(bench).length]).toEqual([true, true, COUNT]);
  expect(UPLOADER_DEFAULTS.turnUploads).toBeLessThan(DEFAULT_LIMITS.watchesPerConnMax);
});

test("starts the next batch while delivered uploads are still waiting for confirmation", () => {
  const bench = inTurns([], "all");
  for (let turn = 0; turn < 3; turn++) {
    serve(bench);
    bench.confirmRequests.splice(0).forEach(({ conn, id }) => bench.state.links.conns.get(conn)?.calls.delete(id));
    bench.wait(31_000);
  }
  expect(bench.state.transfers.filter(({ safe }) => safe)).toHaveLength(COUNT);
  expect(ends(bench)).toEqual([]);
});

test("applies the deadline to the whole command, including batches that have not started", () => {
  const bench = inTurns();
  bench.wait(bench.state.config.deadlineMs);
  expect([bench.stopped, ends(bench)]).toEqual([true, sources.map(() => "deadline")]);
});

test("does not wait for unreachable servers again in each batch", () => {
  const bench = inTurns(["s0"]);
  bench.refusesConnections = true;
  while (bench.heldDiskRequests.length > 0) bench.completeDiskRequests();
  while (!bench.stopped && bench.mono < 60_000) bench.wait(250);
  expect([bench.mono < 5_000, ends(bench)]).toEqual([true, sources.map(() => "unreachable")]);
});
