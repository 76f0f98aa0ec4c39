/** Tests that the uploader limits the work in flight, and does not repeat it while a server is merely slow. */
import { expect, test } from "vitest";
import { UPLOADS_IN_FLIGHT_MAX } from "../../../../../../kernel/client/upload/offers/upload-window.ts";
import { DEFAULT_LIMITS } from "../../../../../../kernel/boundary/config.ts";
import { PATH, UploaderTestBench } from "../uploader-test-bench.ts";

const sourcesOf = (length: number): readonly string[] => Array.from({ length }, (_, at) => `s${at}`);
const createBench = (): UploaderTestBench => new UploaderTestBench(sourcesOf(3 * UPLOADS_IN_FLIGHT_MAX));
const countOffered = ({ requests }: UploaderTestBench): number =>
  new Set(requests.flatMap((each) => (each.type === "ReplaceDir" ? each.path : []))).size;

test("offers another image when all recipients have one in the window", () => {
  const bench = createBench();
  bench.sendReceipt(bench.accept(0), 1, null);
  expect(countOffered(bench)).toBe(UPLOADS_IN_FLIGHT_MAX);
  bench.sendReceipt(
    bench.accept(bench.requests.findLastIndex((each) => "path" in each && each.path === PATH)),
    2,
    null,
  );
  expect(countOffered(bench)).toBe(UPLOADS_IN_FLIGHT_MAX + 1);
});

test("offers further images when those in the window are blocked", () => {
  const bench = createBench();
  for (const at of bench.uploadRequests.keys()) bench.accept(at);
  bench.wait(30_000);
  expect(countOffered(bench)).toBe(2 * UPLOADS_IN_FLIGHT_MAX);
});

test("does not offer the waiting images at the deadline", () => {
  const bench = createBench();
  bench.wait(bench.state.config.deadlineMs);
  expect([bench.stopped, countOffered(bench)]).toEqual([true, UPLOADS_IN_FLIGHT_MAX]);
});

test("keeps a connection with overdue offers for as long as its server responds to others", () => {
  const bench = createBench();
  bench.wait(20_000);
  const conn = bench.accept(0);
  bench.wait(20_000);
  expect(bench.closed).not.toContain(conn);
  bench.wait(10_000);
  expect(bench.closed).toContain(conn);
});

test("sends nothing for an offer while its connection is at the request limit", () => {
  const bench = new UploaderTestBench(sourcesOf(3), ["s0"]);
  Object.assign(bench.state.links, { limits: { ...DEFAULT_LIMITS, requestsPerConnMax: 2 } });
  bench.completeDiskRequests();
  bench.wait(250);
  expect([bench.requests.length, bench.replies.length]).toEqual([4, 4]);
});
