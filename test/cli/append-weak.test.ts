/**
 * Tests `--append-weak`, which succeeds once any image is committed at the path, but not while another upload to it is
 * still in progress.
 */
import { expect, test } from "vitest";
import { Bench } from "./bench.ts";

const ARRIVES = "already_uploading_different_version";

/** Rejects every open upload request with `reason`, or accepts it if `reason` is null. */
function answer(bench: Bench, reason: string | null): void {
  for (const { conn, id } of bench.uploadRequests.splice(0)) {
    const response = { type: "AppendDir", accepted: reason === null, reason, hosts: new Map() } as const;
    bench.deliver(conn, { kind: "response", id, response });
  }
}

function newBench(): Bench {
  return new Bench(["a"], [], 0, null, 0, [], "append_weak");
}

test("succeeds without uploading when the path already has an image", () => {
  const bench = newBench();
  answer(bench, "already_exists");
  expect(bench.reports.at(-1)).toMatchObject({ type: "finished", ok: true, servers: [] });
});

test("retries while another upload is in progress, and succeeds once that upload is committed", () => {
  const bench = newBench();
  for (let turn = 0; turn < 3; turn++) {
    answer(bench, ARRIVES);
    bench.wait(1_000);
    expect([bench.stopped, bench.uploadRequests]).toEqual([false, []]);
    bench.wait(5_000);
    expect(bench.uploadRequests).toHaveLength(2);
  }
  answer(bench, "already_exists");
  expect(bench.reports.at(-1)).toMatchObject({ type: "finished", ok: true });
  expect(bench.reports.filter(({ type }) => type === "rejected")).toHaveLength(2);
});

test("uploads its own image when the other upload is aborted", () => {
  const bench = newBench();
  const conns = bench.uploadRequests.map(({ conn }) => conn);
  answer(bench, ARRIVES);
  bench.wait(6_000);
  answer(bench, null);
  expect(bench.stopped).toBe(false);
  for (const [at, conn] of conns.entries()) bench.sendReceipt(conn, at + 1, null);
  expect(bench.reports.at(-1)).toMatchObject({ type: "finished", ok: true, servers: ["n1", "n2"] });
});

test("fails at the deadline when the other upload never finishes", () => {
  const bench = newBench();
  for (let minutes = 0; minutes < 31; minutes++) {
    answer(bench, ARRIVES);
    bench.wait(60_000);
  }
  expect(bench.reports.at(-1)).toMatchObject({ type: "finished", ok: false, why: "deadline" });
});
