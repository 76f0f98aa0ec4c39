/**
 * Tests that the uploader works in batches when a command has more destinations than a server accepts on one
 * connection.
 */
import { expect, test } from "vitest";
import {
  type ConfirmRequirement,
  didUploadsSucceed,
  UPLOADER_DEFAULTS,
} from "../../../../../../kernel/client/upload/uploader.ts";
import { DEFAULT_LIMITS } from "../../../../../../kernel/boundary/config.ts";
import type { ConnId, MachineId } from "../../../../../../kernel/core/model/ids.ts";
import { ADDRESSES, UploaderTestBench, IMAGE } from "../uploader-test-bench.ts";

const COUNT = 25;
const sources = Array.from({ length: COUNT }, (_, at) => `s${at}`);
const createBatchedBench = (
  hold: readonly string[] = [],
  confirm: ConfirmRequirement | null = null,
): UploaderTestBench => new UploaderTestBench(sources, hold, 0, confirm, 0, [], "replace", null, 10);

/**
 * Acts as two servers that accept and complete every upload, and that close connections when the client does. Returns
 * the number of uploads per connection.
 */
function serve(bench: UploaderTestBench, counts = new Map<ConnId, number>()): Map<ConnId, number> {
  do {
    for (const conn of bench.closed.splice(0)) bench.feed({ kind: "conn_closed", conn, why: "asked" });
    const requests = bench.uploadRequests.map(({ conn, id }, at) => {
      const connection = bench.state.links.conns.get(conn);
      const path = bench.state.transfers[connection?.calls.get(id)?.tag.at ?? -1]?.job.path;
      bench.accept(at);
      return { conn, path, server: ADDRESSES.findIndex((each) => each === connection?.address) };
    });
    bench.uploadRequests.length = 0;
    for (const { conn, path, server } of requests) {
      if (path === undefined) throw new Error("expected an upload request");
      counts.set(conn, (counts.get(conn) ?? 0) + 1);
      const machine = String(server).padStart(32, "0") as MachineId;
      const receipt = { image: IMAGE, path, machine, hostname: `n${server}`, forwarded: false };
      bench.deliver(conn, { kind: "notification", notification: { type: "ReceivedImage", ...receipt } });
    }
  } while (bench.closed.length + bench.uploadRequests.length > 0);
  return counts;
}

const finishReasons = ({ reports }: UploaderTestBench): readonly string[] =>
  reports.flatMap((each) => (each.type === "finished" ? [each.why] : []));

test("the uploader offers each of many destination paths to each server once, in batches that fit the per-connection limit", () => {
  const bench = createBatchedBench();
  expect([...serve(bench).values()]).toEqual([10, 10, 10, 10, 5, 5]);
  expect([bench.stopped, didUploadsSucceed(bench.state), finishReasons(bench).length]).toEqual([
    true,
    true,
    COUNT,
  ]);
  expect(UPLOADER_DEFAULTS.turnUploads).toBeLessThan(DEFAULT_LIMITS.watchesPerConnMax);
});

test("starts the next batch while delivered uploads are still waiting for confirmation", () => {
  const bench = createBatchedBench([], "all");
  for (let batch = 0; batch < 3; batch++) {
    serve(bench);
    bench.confirmRequests
      .splice(0)
      .forEach(({ conn, id }) => bench.state.links.conns.get(conn)?.calls.delete(id));
    bench.wait(31_000);
  }
  expect(bench.state.transfers.filter(({ receipts }) => receipts.size > 0)).toHaveLength(COUNT);
  expect(finishReasons(bench)).toEqual([]);
});

test("applies the deadline to the whole command, including batches that have not started", () => {
  const bench = createBatchedBench();
  bench.wait(bench.state.config.deadlineMs);
  expect([bench.stopped, finishReasons(bench)]).toEqual([true, sources.map(() => "deadline")]);
});

test("the uploader waits for unreachable servers only once, not again for each batch of destination paths", () => {
  const bench = createBatchedBench(["s0"]);
  bench.refusesConnections = true;
  while (bench.heldDiskRequests.length > 0) bench.completeDiskRequests();
  while (!bench.stopped && bench.mono < 60_000) bench.wait(250);
  expect([bench.mono < 5_000, finishReasons(bench)]).toEqual([true, sources.map(() => "unreachable")]);
});
