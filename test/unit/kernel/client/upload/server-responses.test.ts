/**
 * Tests how the uploader handles errors, aborts, peer names and unexpected requests from servers, and when it succeeds
 * early.
 */
import { expect, test } from "vitest";
import type { Address, MachineId } from "../../../../../kernel/core/model/ids.ts";
import { UPLOADER_DEFAULTS } from "../../../../../kernel/client/upload/uploader.ts";
import { unmetRules } from "../../../../../kernel/client/upload/progress/completion-rules.ts";
import { ADDRESSES, UploaderTestBench, IMAGE, PATH } from "./uploader-test-bench.ts";

test("the uploader rejects incoming requests that only a server can handle, and continues its upload", () => {
  const bench = new UploaderTestBench(["a"]);
  const [conn, other] = [bench.accept(0), bench.accept(1)];
  const upload = { path: PATH, image: IMAGE, timestamp: 1, signatures: [] };
  for (const [id, request] of [
    { type: "AppendDir", ...upload } as const,
    { type: "ReplaceDir", oldImage: null, ...upload } as const,
    { type: "GetIndexAt", path: PATH } as const,
    { type: "GetBaseDir", path: PATH } as const,
  ].entries()) {
    bench.deliver(conn, { kind: "request", id, request });
    expect(bench.replies.at(-1)).toMatchObject({ kind: "response", id, response: { type: "Error" } });
  }
  bench.sendReceipt(conn, 1, null);
  bench.sendReceipt(other, 2, null);
  expect(bench.reports.at(-1)).toMatchObject({ type: "finished", ok: true });
});

test("does not repeat a request to which a server responded with an error", () => {
  const bench = new UploaderTestBench(["a"]);
  const sent = bench.uploadRequests.slice();
  for (const { conn, id } of sent)
    bench.deliver(conn, { kind: "response", id, response: { type: "Error", text: "broken" } });
  for (let second = 0; second < 10; second++) bench.wait(1_000);
  expect(bench.uploadRequests).toHaveLength(sent.length);
  expect(bench.reports.at(-1)).toMatchObject({ type: "finished", ok: false, why: "rejected" });
});

test("an upload fails immediately when every server that accepted it has aborted its download", () => {
  const bench = new UploaderTestBench(["a"]);
  const [sent, secondRequest] = bench.uploadRequests;
  if (sent === undefined || secondRequest === undefined)
    throw new Error("expected upload requests to two servers");
  const hosts = new Map([["9".padStart(32, "0") as MachineId, "far-away"]]);
  const accepted = { type: "ReplaceDir", accepted: true, reason: null, hosts } as const;
  for (const { conn, id } of [sent, secondRequest])
    bench.deliver(conn, { kind: "response", id, response: accepted });
  bench.sendReceipt(sent.conn, 1, "disk_full");
  expect(bench.stopped).toBe(false);
  bench.sendReceipt(secondRequest.conn, 2, "disk_full");
  expect(bench.reports.at(-1)).toMatchObject({ type: "finished", ok: false, why: "rejected" });
});

test("an upload fails without waiting for a pending connection once every server that accepted it has aborted", () => {
  const bench = new UploaderTestBench(["a"]);
  const acceptedRequests = bench.uploadRequests.slice();
  const third = "10.0.0.3:1" as Address;
  bench.dnsRecords.set("third", [third]);
  bench.blackholed.add(third);
  const hosts = new Map([["3".padStart(32, "0") as MachineId, "third"]]);
  const accepted = { type: "ReplaceDir", accepted: true, reason: null, hosts } as const;
  for (const { conn, id } of acceptedRequests)
    bench.deliver(conn, { kind: "response", id, response: accepted });
  expect(bench.state.links.dialled.has(third)).toBe(true);
  for (const [at, { conn }] of acceptedRequests.entries()) {
    expect(bench.stopped).toBe(false);
    bench.sendReceipt(conn, at + 1, "disk_full");
  }
  expect(bench.reports.at(-1)).toMatchObject({ type: "finished", ok: false, why: "rejected" });
});

test.each([
  ["10.0.0.1:1", ["169.254.169.254:1", "127.0.0.1:1", "0.0.0.0:1", "[::1]:1", "[fe80::1]:1"], []],
  [
    "10.0.0.1:1",
    ["10.0.0.9:1", "[2001:db8::1]:1", "[fec0::1]:1"],
    ["10.0.0.9:1", "[2001:db8::1]:1", "[fec0::1]:1"],
  ],
  ["127.0.0.1:1", ["127.0.0.9:1"], ["127.0.0.9:1"]],
] as const)(
  "with the entry point %s and peer names that resolve to %j, the uploader connects only to %j",
  (entry, peerAddresses, followed) => {
    const bench = new UploaderTestBench(["a"], [], 0, null, 0, ["c"]);
    bench.dnsRecords.set("c", [entry as Address]);
    bench.slowNames.clear();
    bench.resolveSlowNames();
    const [sent] = bench.uploadRequests;
    if (sent === undefined) throw new Error("expected an upload request");
    const machines = peerAddresses.map((_, at) => String(at + 1).padStart(32, "0") as MachineId);
    for (const [at, address] of peerAddresses.entries())
      bench.dnsRecords.set(`name-${at}`, [address as Address]);
    const hosts = new Map(machines.map((machine, at) => [machine, `name-${at}`]));
    bench.deliver(sent.conn, {
      kind: "response",
      id: sent.id,
      response: { type: "ReplaceDir", accepted: true, reason: null, hosts },
    });
    for (let second = 0; second < 5; second++) bench.wait(1_000);
    const [cluster] = bench.state.clusters;
    const candidates = [...(cluster?.candidates.values() ?? [])].flatMap((each) => each ?? []);
    expect(new Set(candidates)).toEqual(new Set(followed));
  },
);

test("the uploader connects to a peer on the port of the server that named it, not on the default port", () => {
  const bench = new UploaderTestBench(["a"]);
  bench.dnsRecords.set("third", ["10.0.0.3:1" as Address]);
  const hosts = new Map([["3".padStart(32, "0") as MachineId, "third"]]);
  const accepted = { type: "ReplaceDir", accepted: true, reason: null, hosts } as const;
  for (const { conn, id } of bench.uploadRequests.slice())
    bench.deliver(conn, { kind: "response", id, response: accepted });
  expect([...bench.state.links.dialled.keys()]).toEqual([...ADDRESSES, "10.0.0.3:1"]);
});

test("an upload succeeds early once the early timeout has passed and `--early-hosts` servers have the image", () => {
  const bench = new UploaderTestBench(["a"]);
  const [sent] = bench.uploadRequests;
  if (sent === undefined) throw new Error("no upload request was sent");
  const machines = ["1", "2", "3", "4"].map((digit) => digit.padStart(32, "0") as MachineId);
  const hosts = new Map(machines.map((machine, at) => [machine, `n${at + 1}`]));
  const accepted = { type: "ReplaceDir", accepted: true, reason: null, hosts } as const;
  bench.deliver(sent.conn, { kind: "response", id: sent.id, response: accepted });
  bench.wait(UPLOADER_DEFAULTS.earlyMs);
  bench.sendReceipt(sent.conn, 1, null);
  bench.sendReceipt(sent.conn, 2, null);
  expect([bench.stopped, UPLOADER_DEFAULTS.earlyHosts]).toEqual([false, 3]);
  bench.sendReceipt(sent.conn, 3, null);
  expect(bench.reports.at(-1)).toMatchObject({ type: "finished", ok: true, why: "received" });
});

test.each([
  [2, 3, {}, ["hosts", "fraction"]],
  [3, 4, {}, []],
  [2, 3, { earlyHosts: 2, earlyShare: 600 }, []],
  [2, 3, { earlyHosts: 2 }, ["fraction"]],
  [2, 3, { earlyShare: 600 }, ["hosts"]],
  [3, 4, { deadlineMs: 10_000 }, ["timeout"]],
  [2, 3, { confirm: "all" }, []],
  [0, 3, {}, []],
] as const)(
  "with the image on %i of %i servers and the options %j, the unmet conditions for early success are %j",
  (done, known, overrides, unmet) => {
    expect(unmetRules({ ...new UploaderTestBench(["a"]).state.config, ...overrides }, done, known)).toEqual(
      unmet,
    );
  },
);

test("an upload that reaches its deadline reports which conditions for early success were not met", () => {
  const bench = new UploaderTestBench(["a"]);
  bench.sendReceipt(bench.accept(0), 1, null);
  bench.accept(1);
  bench.wait(UPLOADER_DEFAULTS.deadlineMs);
  expect(bench.reports.at(-1)).toMatchObject({ why: "deadline", unmet: ["hosts", "fraction"] });
});
