/** Tests the uploader state machine with scripted events, without the simulator. */
import { expect, test } from "vitest";
import { EMPTY_HOOK_REPORT } from "../../../../../kernel/core/model/hook-report.ts";
import type { Address, ConnId, ImageId, MachineId } from "../../../../../kernel/core/model/ids.ts";
import {
  type ConfirmRequirement,
  didUploadsSucceed,
  UPLOADER_DEFAULTS,
} from "../../../../../kernel/client/upload/uploader.ts";
import { encodeFrame } from "../../../../../kernel/core/wire/messages/frame-codec.ts";
import type { Response } from "../../../../../kernel/core/wire/messages/message-types.ts";
import type { DiskValue } from "../../../../../kernel/storage/disk-results.ts";
import { ADDRESSES, UploaderTestBench, EMPTY_INDEX_BODY, IMAGE, PATH } from "./uploader-test-bench.ts";

test("reports a server's hook results even if its receipt has already arrived", () => {
  const bench = new UploaderTestBench(["a"]);
  const conn = bench.accept(0);
  bench.sendReceipt(conn, 1, null);
  const hooks = { ...EMPTY_HOOK_REPORT, check: "passed" } as const;
  const machine = "1".padStart(32, "0") as MachineId;
  const receipt = { image: IMAGE, path: PATH, machine, hostname: "n1", forwarded: true, hooks };
  bench.deliver(conn, { kind: "notification", notification: { type: "ReceivedImage", ...receipt } });
  expect(bench.reports).toContainEqual(expect.objectContaining({ type: "hooks", machine, hooks }));
});

test("the uploader connects to no server until every source directory is scanned, and stops if a scan fails", () => {
  const bench = new UploaderTestBench(["a", "b"], ["b"]);
  expect(bench.reports.map(({ type }) => type)).toEqual(["scanned"]);
  expect(bench.dialled).toEqual([]);
  const [walk] = bench.heldDiskRequests;
  if (walk === undefined) throw new Error("the second source was not walked");
  bench.feed({ kind: "disk_done", op: walk.op, result: { ok: false, code: "missing", detail: "list" } });
  expect(bench.reports.at(-1)).toMatchObject({ type: "error", code: "missing", source: "b" });
  expect([bench.stopped, bench.dialled, didUploadsSucceed(bench.state)]).toEqual([true, [], false]);
});

test("an upload succeeds without waiting for the early timeout once every server that accepted it has sent a receipt", () => {
  const bench = new UploaderTestBench(["a"]);
  const conns = [bench.accept(0), bench.accept(1)];
  for (const [at, conn] of conns.entries()) {
    expect(bench.stopped).toBe(false);
    bench.sendReceipt(conn, at + 1, null);
  }
  expect(bench.reports.at(-1)).toMatchObject({ type: "finished", ok: true, why: "received" });
  expect(bench.reports.filter(({ type }) => type === "safe")).toMatchObject([{ servers: 1 }, { servers: 2 }]);
  expect([bench.stopped, didUploadsSucceed(bench.state)]).toEqual([true, true]);
});

test("keeps retrying a server whose connection closed before it responded", () => {
  const bench = new UploaderTestBench(["a"]);
  bench.refusesConnections = true;
  for (const { conn } of bench.uploadRequests.splice(0))
    bench.feed({ kind: "conn_closed", conn, why: "silent" });
  for (let second = 0; second < 60; second++) bench.wait(1_000);
  expect([bench.stopped, bench.uploadRequests.length]).toEqual([false, 0]);
  bench.refusesConnections = false;
  bench.wait(UPLOADER_DEFAULTS.limits.retryMsMax);
  const conns = [bench.accept(0), bench.accept(1)];
  for (const [at, conn] of conns.entries()) bench.sendReceipt(conn, at + 1, null);
  expect(bench.reports.at(-1)).toMatchObject({ type: "finished", ok: true, why: "received" });
});

test("the uploader stops reconnecting to a server once that server would have expired the pending upload", () => {
  const bench = new UploaderTestBench(["a"]);
  bench.refusesConnections = true;
  for (const { conn } of bench.uploadRequests) bench.feed({ kind: "conn_closed", conn, why: "silent" });
  for (let second = 0; second < 200; second++) bench.wait(1_000);
  expect(bench.reports.at(-1)).toMatchObject({ type: "finished", ok: false, why: "unreachable" });
});

test("backs off between connections to a server that keeps sending malformed responses", () => {
  const bench = new UploaderTestBench(["a"]);
  for (let tenth = 0; tenth < 100; tenth++) {
    for (const { conn, id } of bench.uploadRequests.splice(0)) {
      const response = { type: "ReplaceDir", accepted: true, reason: null, hosts: new Map() } as const;
      const bytes = encodeFrame({ kind: "response", id, response });
      bytes[Buffer.from(bytes).indexOf("accepted")] = 0x41;
      bench.feed({ kind: "frame", conn, bytes });
      bench.feed({ kind: "conn_closed", conn, why: "closed" });
    }
    bench.wait(100);
  }
  expect(bench.dialled.length).toBeLessThanOrEqual(ADDRESSES.length * 11);
});

test("fails within seconds when no server is reachable from the start", () => {
  const bench = new UploaderTestBench(["a"], ["a"]);
  bench.refusesConnections = true;
  bench.completeDiskRequests();
  for (let second = 0; second < 10; second++) bench.wait(1_000);
  expect(bench.reports.at(-1)).toMatchObject({ type: "finished", ok: false, why: "unreachable" });
});

test("the uploader ignores an abort notification that arrives before the server's response, since it concerns an earlier upload", () => {
  const bench = new UploaderTestBench(["a"]);
  const [first] = bench.uploadRequests;
  if (first === undefined) throw new Error("no upload request was sent");
  bench.sendReceipt(first.conn, 1, "superseded_by_newer");
  const conns = [bench.accept(0), bench.accept(1)];
  for (const [at, conn] of conns.entries()) bench.sendReceipt(conn, at + 1, null);
  expect(bench.reports.at(-1)).toMatchObject({ type: "finished", ok: true, why: "received" });
});

test("fails within seconds when a server responds that it has a newer version", () => {
  const bench = new UploaderTestBench(["a"]);
  const [, second] = bench.uploadRequests;
  if (second === undefined) throw new Error("expected upload requests to two servers");
  bench.accept(0);
  const response = { type: "ReplaceDir", accepted: false, reason: "older_than_present", hosts: new Map() };
  bench.deliver(second.conn, { kind: "response", id: second.id, response: response as Response });
  expect(bench.stopped).toBe(false);
  for (let second = 0; second < 5; second++) bench.wait(1_000);
  expect(bench.reports.at(-1)).toMatchObject({ type: "finished", ok: false, why: "rejected" });
});

test("closes the connection when a response is malformed", () => {
  const bench = new UploaderTestBench(["a"]);
  const [sent] = bench.uploadRequests;
  if (sent === undefined) throw new Error("no upload request was sent");
  const bytes = encodeFrame({
    kind: "response",
    id: sent.id,
    response: { type: "ReplaceDir", accepted: true, reason: null, hosts: new Map() },
  });
  const at = Buffer.from(bytes).indexOf("accepted");
  bytes[at] = 0x41;
  bench.feed({ kind: "frame", conn: sent.conn, bytes });
  expect(bench.closed).toEqual([sent.conn]);
});

test("responds to a malformed request with an error", () => {
  const bench = new UploaderTestBench(["a"]);
  const conn = bench.accept(0);
  const request = { type: "GetIndex", image: IMAGE, hint: null } as const;
  const bytes = encodeFrame({ kind: "request", id: 7, request });
  bytes[Buffer.from(bytes).indexOf("id")] = 0x41;
  bench.feed({ kind: "frame", conn, bytes });
  expect(bench.replies).toContainEqual({
    kind: "response",
    id: 7,
    response: expect.objectContaining({ type: "Error" }),
  });
});

test("an upload fails when a server aborts its download, and the client does not retry that server", () => {
  const bench = new UploaderTestBench(["a"]);
  const conns = [bench.accept(0), bench.accept(1)] as const;
  const sent = bench.uploadRequests.length;
  bench.sendReceipt(conns[0], 1, "disk_full");
  expect(bench.stopped).toBe(false);
  bench.sendReceipt(conns[1], 2, null);
  expect(bench.uploadRequests).toHaveLength(sent);
  expect(bench.reports.at(-1)).toMatchObject({
    type: "finished",
    ok: false,
    why: "rejected",
    servers: ["n2"],
  });
  expect([bench.stopped, didUploadsSucceed(bench.state)]).toEqual([true, false]);
});

test("succeeds when a server first responds with busy and later sends a receipt", () => {
  const bench = new UploaderTestBench(["a"]);
  const [first] = bench.uploadRequests;
  if (first === undefined) throw new Error("no upload request was sent");
  const refused = { type: "ReplaceDir", accepted: false, reason: "busy", hosts: new Map() } as const;
  bench.deliver(first.conn, { kind: "response", id: first.id, response: refused });
  const second = bench.accept(1);
  bench.sendReceipt(first.conn, 1, null);
  bench.sendReceipt(second, 2, null);
  bench.accept(2); // the uploader has retried the busy server
  expect(bench.reports.at(-1)).toMatchObject({ type: "finished", ok: true });
});

test("the uploader does not wait for a server that has rejected the upload permanently, even if a peer names that server", () => {
  const bench = new UploaderTestBench(["a"]);
  const [first, second] = bench.uploadRequests;
  if (first === undefined || second === undefined) throw new Error("expected upload requests to two servers");
  const addressOf = (conn: ConnId) => bench.state.links.conns.get(conn)?.address;
  const refusingServer = { machine: "2".padStart(32, "0") as MachineId, name: "second" };
  bench.dnsRecords.set(refusingServer.name, [addressOf(second.conn) as Address]);
  const hosts = new Map([[refusingServer.machine, refusingServer.name]]);
  const accepted = { type: "ReplaceDir", accepted: true, reason: null, hosts } as const;
  bench.deliver(first.conn, { kind: "response", id: first.id, response: accepted });
  const refused = {
    type: "ReplaceDir",
    accepted: false,
    reason: "older_than_present",
    hosts: new Map(),
  } as const;
  bench.deliver(second.conn, { kind: "response", id: second.id, response: refused });
  expect(bench.stopped).toBe(false);
  bench.sendReceipt(first.conn, 1, null);
  expect(bench.reports.at(-1)).toMatchObject({
    type: "finished",
    ok: false,
    why: "rejected",
    waitingFor: [],
  });
  expect([bench.stopped, didUploadsSucceed(bench.state)]).toEqual([true, false]);
});

test("the uploader keeps waiting for a server that rejected the upload with `no_config` if a peer expects it to get the image", () => {
  const bench = new UploaderTestBench(["a"]);
  const [first, second] = bench.uploadRequests;
  if (first === undefined || second === undefined) throw new Error("expected upload requests to two servers");
  bench.dnsRecords.set("second", [bench.state.links.conns.get(second.conn)?.address as Address]);
  const hosts = new Map([["2".padStart(32, "0") as MachineId, "second"]]);
  const accepted = { type: "ReplaceDir", accepted: true, reason: null, hosts } as const;
  bench.deliver(first.conn, { kind: "response", id: first.id, response: accepted });
  const refused = { type: "ReplaceDir", accepted: false, reason: "no_config", hosts: new Map() } as const;
  bench.deliver(second.conn, { kind: "response", id: second.id, response: refused });
  bench.sendReceipt(first.conn, 1, null);
  expect(bench.stopped).toBe(false);
});

test("an upload that all entry points reject with `no_config` does not fail while the name of another server is still resolving", () => {
  const bench = new UploaderTestBench(["a"]);
  bench.slowNames.add("second");
  bench.dnsRecords.set("second", ["10.0.0.3:1" as Address]);
  const hosts = new Map([["3".padStart(32, "0") as MachineId, "second"]]);
  const first = bench.uploadRequests.slice(); // copied, because the loop triggers more requests
  for (const { conn, id } of first) {
    const refused = { type: "ReplaceDir", accepted: false, reason: "no_config", hosts } as const;
    bench.deliver(conn, { kind: "response", id, response: refused });
  }
  bench.mono += 1_000;
  bench.feed({ kind: "wake" });
  expect([bench.stopped, bench.uploadRequests.length]).toEqual([false, 2]);
  bench.resolveSlowNames();
  bench.sendReceipt(bench.accept(2), 3, null);
  expect(bench.reports.at(-1)).toMatchObject({ type: "finished", ok: true, why: "received" });
});

test("ignores a receipt for a different image", () => {
  const bench = new UploaderTestBench(["a"]);
  const conn = bench.accept(0);
  const other = "cd".repeat(32) as ImageId;
  const machine = "1".repeat(32) as MachineId;
  const receipt = { image: other, path: PATH, machine, hostname: "n1", forwarded: false };
  bench.deliver(conn, { kind: "notification", notification: { type: "ReceivedImage", ...receipt } });
  expect(bench.reports.map(({ type }) => type)).not.toContain("received");
});

test("the upload deadline starts at the time of signing, so that a long scan of the source directory does not count", () => {
  const bench = new UploaderTestBench(["a"], ["a"]);
  bench.mono = UPLOADER_DEFAULTS.deadlineMs * 2;
  bench.completeDiskRequests();
  expect(bench.uploadRequests).toHaveLength(2);
  bench.mono += UPLOADER_DEFAULTS.deadlineMs - 1;
  bench.feed({ kind: "wake" });
  expect(bench.stopped).toBe(false);
  bench.mono += 1;
  bench.feed({ kind: "wake" });
  expect(bench.reports.at(-1)).toMatchObject({ type: "finished", ok: false, why: "deadline" });
});

test("an upload fails before it is offered to any server when its index exceeds the message size limit", () => {
  const bench = new UploaderTestBench(["large"], ["seal_index"]);
  const [held] = bench.heldDiskRequests;
  if (held === undefined) throw new Error("expected a seal_index request");
  const text = { length: 101 * 1024 * 1024 } as unknown as Uint8Array<ArrayBuffer>;
  const value: DiskValue = {
    kind: "sealed",
    index: { ...EMPTY_INDEX_BODY, image: IMAGE, textBytes: 0 },
    text,
  };
  bench.feed({ kind: "disk_done", op: held.op, result: { ok: true, value } });
  expect(bench.reports.at(-1)).toMatchObject({ type: "error", code: "index_too_large", source: "large" });
  expect(bench.stopped).toBe(true);
  expect(didUploadsSucceed(bench.state)).toBe(false);
});

test("the uploader signs with a timestamp later than the newest one on the servers, even if the local clock is behind", () => {
  for (const newest of [0, 1_600_000_000_000])
    expect(new UploaderTestBench(["a"], [], newest).signedAt).toBe(1_700_000_000_000);
  for (const newest of [1_700_000_000_000, 1_700_000_123_456])
    expect(new UploaderTestBench(["a", "b"], [], newest).signedAt).toBe(newest + 4);
});

const INDEX = new Uint8Array(3); // the index text that the test bench produces
const createDeliveredBench = (confirm: ConfirmRequirement): UploaderTestBench => {
  const bench = new UploaderTestBench(["a"], [], 0, confirm);
  for (const [at, conn] of [bench.accept(0), bench.accept(1)].entries())
    bench.sendReceipt(conn, at + 1, null);
  return bench;
};

test("--confirm requires each server to return the uploaded index, not just a receipt", () => {
  const bench = createDeliveredBench("all");
  expect(bench.confirmRequests).toHaveLength(2);
  bench.respondWithIndex(new Uint8Array([0, 0, 1]));
  bench.respondWithIndex(INDEX, { isOwing: true }); // the `after` hook is still running
  bench.wait(60_000);
  expect([bench.stopped, bench.confirmRequests.length]).toEqual([false, 2]);
  bench.respondWithIndex(INDEX);
  bench.wait(2_000);
  expect([bench.stopped, bench.confirmRequests.length]).toEqual([false, 1]);
  bench.respondWithIndex(INDEX);
  expect(bench.reports.filter(({ type }) => type === "confirmed")).toMatchObject([
    { servers: 1 },
    { servers: 2 },
  ]);
  expect([bench.stopped, didUploadsSucceed(bench.state)]).toEqual([true, true]);
});

test("--confirm N counts a server with several addresses once", () => {
  const bench = new UploaderTestBench(["a"], [], 0, 2);
  const [first] = bench.uploadRequests;
  if (first === undefined) throw new Error("no upload request was sent");
  bench.dnsRecords.set("twice", ADDRESSES);
  const hosts = new Map([["1".padStart(32, "0") as MachineId, "twice"]]);
  const accepted = { type: "ReplaceDir", accepted: true, reason: null, hosts } as const;
  bench.deliver(first.conn, { kind: "response", id: first.id, response: accepted });
  bench.sendReceipt(first.conn, 1, null);
  bench.wait(2_000);
  for (let remaining = bench.confirmRequests.length; remaining > 0; remaining--)
    bench.respondWithIndex(INDEX);
  expect(bench.reports.filter(({ type }) => type === "confirmed").at(-1)).toMatchObject({ servers: 1 });
  expect(bench.stopped).toBe(false);
  const two = createDeliveredBench(2);
  two.respondWithIndex(INDEX);
  expect(two.stopped).toBe(false);
  two.respondWithIndex(INDEX);
  expect([two.stopped, didUploadsSucceed(two.state)]).toEqual([true, true]);
});

test("--confirm all includes servers known only from peers, and waits for an unresolvable one until the deadline", () => {
  const bench = new UploaderTestBench(["a"], [], 0, "all");
  const [first] = bench.uploadRequests;
  if (first === undefined) throw new Error("no upload request was sent");
  bench.dnsRecords.set("third", ["10.0.0.3:1" as Address]);
  const hosts = new Map([
    ["3".repeat(32) as MachineId, "third"],
    ["4".repeat(32) as MachineId, "nowhere"],
  ]);
  const accepted = { type: "ReplaceDir", accepted: true, reason: null, hosts } as const;
  bench.deliver(first.conn, { kind: "response", id: first.id, response: accepted });
  bench.sendReceipt(first.conn, 1, null);
  bench.sendReceipt(bench.accept(1), 2, null);
  bench.wait(250);
  expect(bench.confirmRequests).toHaveLength(2);
  bench.wait(2_000); // the third server has sent no receipt, so it is polled later
  expect(bench.confirmRequests).toHaveLength(3);
  for (let remaining = 3; remaining > 0; remaining--) bench.respondWithIndex(INDEX);
  bench.wait(60_000);
  expect(bench.stopped).toBe(false);
  bench.wait(UPLOADER_DEFAULTS.deadlineMs);
  expect(bench.reports.at(-1)).toMatchObject({ type: "finished", ok: false, why: "deadline" });
});

test("--confirm all fails without waiting when one server has aborted and the others have confirmed", () => {
  const bench = new UploaderTestBench(["a"], [], 0, "all");
  const conns = [bench.accept(0), bench.accept(1)] as const;
  bench.sendReceipt(conns[0], 1, "disk_full");
  bench.sendReceipt(conns[1], 2, null);
  for (const { conn } of bench.confirmRequests.slice())
    bench.respondWithIndex(conn === conns[1] ? INDEX : null);
  expect(bench.reports.at(-1)).toMatchObject({ type: "finished", ok: false, why: "rejected" });
  expect(bench.stopped).toBe(true);
});

test("--confirm all succeeds when a server first aborts its download and later receives the image", () => {
  const bench = new UploaderTestBench(["a"], [], 0, "all");
  const conns = [bench.accept(0), bench.accept(1)] as const;
  bench.sendReceipt(conns[1], 2, "disk_full");
  bench.sendReceipt(conns[0], 1, null);
  bench.sendReceipt(conns[1], 2, null);
  bench.accept(2); // the client reconnects and repeats its offer
  for (let second = 0; second < 9 && !bench.stopped; second++) {
    for (const { conn } of bench.confirmRequests.slice())
      bench.respondWithIndex(conn === conns[0] || second > 3 ? INDEX : null);
    bench.wait(1_000);
  }
  expect(bench.reports.at(-1)).toMatchObject({ type: "finished", ok: true });
});

test("--confirm all succeeds when a server first rejects the upload and later confirms the image", () => {
  const bench = new UploaderTestBench(["a"], [], 0, "all");
  const [first, second] = bench.uploadRequests;
  if (first === undefined || second === undefined) throw new Error("expected upload requests to two servers");
  const addressOf = (conn: ConnId) => bench.state.links.conns.get(conn)?.address;
  bench.dnsRecords.set("first", [addressOf(first.conn) as Address]);
  const conflict = {
    accepted: false,
    reason: "already_uploading_different_version",
    hosts: new Map(),
  } as const;
  bench.deliver(first.conn, {
    kind: "response",
    id: first.id,
    response: { type: "ReplaceDir", ...conflict },
  });
  const hosts = new Map([["1".padStart(32, "0") as MachineId, "first"]]);
  const accepted = { type: "ReplaceDir", accepted: true, reason: null, hosts } as const;
  bench.deliver(second.conn, { kind: "response", id: second.id, response: accepted });
  bench.sendReceipt(second.conn, 2, null);
  bench.wait(2_000);
  expect(bench.confirmRequests).toHaveLength(2);
  bench.respondWithIndex(INDEX);
  expect(bench.stopped).toBe(false);
  bench.respondWithIndex(INDEX);
  expect(bench.reports.at(-1)).toMatchObject({ type: "finished", ok: true, why: "received" });
  expect([bench.stopped, didUploadsSucceed(bench.state)]).toEqual([true, true]);
});

test("`--confirm N` keeps waiting while a competing upload is undecided, and fails once that upload has won", () => {
  const bench = new UploaderTestBench(["a"], [], 0, 1);
  const [first, second] = bench.uploadRequests;
  if (first === undefined || second === undefined) throw new Error("expected upload requests to two servers");
  const conflict = { accepted: false, reason: "replace_doesnt_match_index", hosts: new Map() } as const;
  bench.deliver(first.conn, {
    kind: "response",
    id: first.id,
    response: { type: "ReplaceDir", ...conflict },
  });
  bench.sendReceipt(bench.accept(1), 2, null);
  bench.wait(2_000);
  const requests = bench.confirmRequests.splice(0);
  for (const { conn, id } of requests) {
    const data = conn === second.conn ? INDEX : null;
    bench.deliver(conn, { kind: "response", id, response: { type: "GetIndexAt", data, hosts: new Map() } });
  }
  expect([requests.length, bench.stopped]).toEqual([2, false]);
  bench.sendReceipt(second.conn, 2, "superseded_by_newer");
  expect(bench.reports.at(-1)).toMatchObject({ type: "finished", ok: false, why: "rejected" });
});

/**
 * Returns a test bench with receipts from both entry points and a forwarded receipt from `machine`. `dnsRecords` adds DNS
 * records.
 */
function createForwardedReceiptBench(
  machine: MachineId,
  hostname: string,
  names: Readonly<Record<string, Address>>,
): UploaderTestBench {
  const bench = new UploaderTestBench(["a"], [], 0, "all");
  for (const [name, address] of Object.entries(names)) bench.dnsRecords.set(name, [address]);
  const conns = [bench.accept(0), bench.accept(1)] as const;
  const receipt = { image: IMAGE, path: PATH, machine, hostname, forwarded: true };
  bench.deliver(conns[0], { kind: "notification", notification: { type: "ReceivedImage", ...receipt } });
  for (const [at, conn] of conns.entries()) bench.sendReceipt(conn, at + 1, null);
  bench.wait(250);
  return bench;
}
const THIRD = "3".padStart(32, "0") as MachineId;

test("--confirm all includes a server known only from a forwarded receipt, and contacts it by its host name", () => {
  const bench = createForwardedReceiptBench(THIRD, "third", { third: "10.0.0.3:1" as Address });
  expect(bench.confirmRequests).toHaveLength(3);
  bench.respondWithIndex(INDEX);
  bench.respondWithIndex(INDEX);
  expect(bench.stopped).toBe(false);
  bench.respondWithIndex(INDEX);
  expect([bench.stopped, didUploadsSucceed(bench.state)]).toEqual([true, true]);
});

test("contacts a server by the name that its peers use when its own host name does not resolve", () => {
  const bench = createForwardedReceiptBench(THIRD, "third", { "third.example.org": "10.0.0.3:1" as Address });
  expect(bench.confirmRequests).toHaveLength(2);
  const hosts = new Map([[THIRD, "third.example.org"]]);
  for (const { conn, id } of bench.confirmRequests.splice(0))
    bench.deliver(conn, { kind: "response", id, response: { type: "GetIndexAt", data: INDEX, hosts } });
  expect([bench.stopped, bench.confirmRequests.length]).toEqual([false, 1]);
  bench.respondWithIndex(INDEX);
  expect([bench.stopped, didUploadsSucceed(bench.state)]).toEqual([true, true]);
});

test("contacts a server at the address that its peers report when no name resolves", () => {
  const bench = createForwardedReceiptBench(THIRD, "third", {});
  const third = "10.0.0.3:1";
  const machines = new Map(
    [...ADDRESSES, third].map((address, at) => [address, `${at + 1}`.padStart(32, "0")]),
  );
  const respond = bench.surveyPage;
  bench.surveyPage = (address, path) => {
    const page = respond(address, path);
    if (path === "/status/") return { ...page, machine_id: machines.get(address) };
    return path === "/peers/" ? { [THIRD]: { id: THIRD, addr: third, hostname: "third" } } : page;
  };
  bench.respondWithIndex(INDEX);
  bench.respondWithIndex(INDEX);
  bench.wait(3_000);
  expect([bench.stopped, bench.confirmRequests.length]).toEqual([false, 1]);
  bench.respondWithIndex(INDEX);
  bench.wait(10_000);
  expect([bench.stopped, didUploadsSucceed(bench.state)]).toEqual([true, true]);
});

test("requires separate confirmations from two servers that share a name", () => {
  const bench = new UploaderTestBench(["a"], [], 0, 2);
  const [first] = bench.uploadRequests;
  if (first === undefined) throw new Error("no upload request was sent");
  bench.dnsRecords.set("all.example.org", ADDRESSES);
  const hosts = new Map([1, 2].map((each) => [`${each}`.padStart(32, "0") as MachineId, "all.example.org"]));
  const accepted = { type: "ReplaceDir", accepted: true, reason: null, hosts } as const;
  bench.deliver(first.conn, { kind: "response", id: first.id, response: accepted });
  bench.sendReceipt(first.conn, 1, null);
  bench.wait(2_000);
  const requests = bench.confirmRequests.splice(0);
  for (const { conn, id } of requests) {
    const data = conn === first.conn ? INDEX : null;
    bench.deliver(conn, { kind: "response", id, response: { type: "GetIndexAt", data, hosts } });
  }
  expect(bench.stopped).toBe(false);
  bench.wait(2_000);
  bench.respondWithIndex(INDEX);
  bench.wait(2_000);
  expect([bench.stopped, didUploadsSucceed(bench.state)]).toEqual([true, true]);
});

test("`--confirm all` does not succeed when peers name more servers than the uploader can track", () => {
  const bench = new UploaderTestBench(["a"], [], 0, "all");
  const [transfer] = bench.state.transfers;
  const [first] = bench.uploadRequests;
  if (first === undefined || transfer === undefined) throw new Error("no upload request was sent");
  const machine = (at: number) => `1${at.toString(16).padStart(31, "0")}` as MachineId;
  const hosts = new Map(Array.from({ length: 10_000 }, (_, at) => [machine(at), "one"]));
  bench.dnsRecords.set("one", [bench.state.links.conns.get(first.conn)?.address as Address]);
  const accepted = { type: "ReplaceDir", accepted: true, reason: null, hosts } as const;
  bench.deliver(first.conn, { kind: "response", id: first.id, response: accepted });
  for (const type of ["ReceivedImage", "AbortedImage"] as const)
    for (let at = 10_000; at < 10_010; at++) {
      const receipt = { image: IMAGE, path: PATH, machine: machine(at), hostname: "n", forwarded: true };
      bench.deliver(first.conn, { kind: "notification", notification: { type, reason: "io", ...receipt } });
    }
  expect([transfer.discovered.size, transfer.receipts.size, transfer.aborted.size]).toEqual([10_000, 0, 0]);
  expect([transfer.hasTooManyServers, bench.stopped]).toEqual([true, false]);
});

test("`--confirm all` polls a server with backoff while it is missing the image, and polls it immediately when its receipt arrives", () => {
  const bench = new UploaderTestBench(["a"], [], 0, "all");
  bench.sendReceipt(bench.accept(0), 1, null);
  const second = bench.accept(1);
  const respond = (): number => {
    const responseCount = bench.confirmRequests.length;
    while (bench.confirmRequests.length > 0) bench.respondWithIndex(null);
    return responseCount;
  };
  respond(); // the request that followed the first receipt
  let sent = 0;
  for (let seconds = 0; seconds < 300; seconds++) {
    bench.wait(1_000);
    sent += respond();
  }
  expect(sent).toBeGreaterThan(2 * 8);
  expect(sent).toBeLessThan(2 * 16); // without backoff it would be 2 * 150
  bench.sendReceipt(second, 2, null);
  expect(bench.confirmRequests.filter(({ conn }) => conn === second)).toHaveLength(1);
  respond();
  bench.wait(1_999);
  expect(respond()).toBe(0);
  bench.wait(1);
  expect(respond()).toBe(1);
});

test("an upload that a newer version supersedes fails after a short wait for the other servers' reasons", () => {
  const bench = new UploaderTestBench(["a"]);
  const conns = [bench.accept(0), bench.accept(1)] as const;
  bench.sendReceipt(conns[0], 1, "superseded_by_newer");
  bench.wait(1_000);
  expect(bench.stopped).toBe(false); // the other server may still report its reason
  bench.wait(3_000);
  expect(bench.reports.at(-1)).toMatchObject({ type: "finished", ok: false, why: "rejected" });
});
