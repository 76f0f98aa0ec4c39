/**
 * Tests `--append-weak`, which succeeds once any image is committed at the path, but not while another upload to it is
 * still in progress.
 */
import { expect, test } from "vitest";
import { missingServerToJson } from "../../../../../adapters/client/report/notices/server-descriptions.ts";
import type { Address, MachineId } from "../../../../../kernel/core/model/ids.ts";
import { UploaderTestBench } from "./uploader-test-bench.ts";

const OTHER_UPLOAD_IN_PROGRESS = "already_uploading_different_version";

/** Rejects every open upload request with `reason`, or accepts it if `reason` is null. */
function respondToAll(
  bench: UploaderTestBench,
  reason: string | null,
  hosts = new Map<MachineId, string>(),
): void {
  for (const { conn, id } of bench.uploadRequests.splice(0)) {
    const response = { type: "AppendDir", accepted: reason === null, reason, hosts } as const;
    bench.deliver(conn, { kind: "response", id, response });
  }
}

function newBench(): UploaderTestBench {
  return new UploaderTestBench(["a"], [], 0, null, 0, [], "append_weak");
}

test("`--append-weak` succeeds without uploading when the path already has an image", () => {
  const bench = newBench();
  respondToAll(bench, "already_exists");
  expect(bench.reports.at(-1)).toMatchObject({ type: "finished", ok: true, servers: [] });
});

test("`--append-weak` retries while another upload to the path is in progress, and succeeds once that upload is committed", () => {
  const bench = newBench();
  for (let attempt = 0; attempt < 3; attempt++) {
    respondToAll(bench, OTHER_UPLOAD_IN_PROGRESS);
    bench.wait(1_000);
    expect([bench.stopped, bench.uploadRequests]).toEqual([false, []]);
    bench.wait(5_000);
    expect(bench.uploadRequests).toHaveLength(2);
  }
  respondToAll(bench, "already_exists");
  expect(bench.reports.at(-1)).toMatchObject({ type: "finished", ok: true });
  expect(bench.reports.filter(({ type }) => type === "rejected")).toHaveLength(2);
});

test("`--append-weak` uploads its own image when a competing upload to the path is aborted", () => {
  const bench = newBench();
  const conns = bench.uploadRequests.map(({ conn }) => conn);
  respondToAll(bench, OTHER_UPLOAD_IN_PROGRESS);
  bench.wait(6_000);
  respondToAll(bench, null);
  expect(bench.stopped).toBe(false);
  for (const [at, conn] of conns.entries()) bench.sendReceipt(conn, at + 1, null);
  expect(bench.reports.at(-1)).toMatchObject({ type: "finished", ok: true, servers: ["n1", "n2"] });
});

test("`--append-weak` fails at the deadline when a competing upload to the path never finishes", () => {
  const bench = newBench();
  for (let minutes = 0; minutes < 31; minutes++) {
    respondToAll(bench, OTHER_UPLOAD_IN_PROGRESS);
    bench.wait(60_000);
  }
  expect(bench.reports.at(-1)).toMatchObject({ type: "finished", ok: false, why: "deadline" });
});

test("--json identifies a server that a skipped upload never contacted by both its address and its peers.txt entry", () => {
  const bench = newBench();
  bench.dnsRecords.set("node3", ["10.0.0.3:1" as Address]);
  bench.blackholed.add("10.0.0.3:1" as Address);
  respondToAll(bench, "already_exists", new Map([["3".repeat(32) as MachineId, "node3"]]));
  const missing = bench.reports.flatMap((each) => (each.type === "finished" ? (each.missing ?? []) : []));
  expect(missing.map(missingServerToJson)).toMatchObject([{ address: "10.0.0.3:1", hostname: "node3" }]);
});
