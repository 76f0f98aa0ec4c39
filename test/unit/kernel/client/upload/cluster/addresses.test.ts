/** Tests that the uploader reports each server once, with that server's own address and port. */
import { expect, test } from "vitest";
import type { Address, ConnId, MachineId } from "../../../../../../kernel/core/model/ids.ts";
import { transferProgressOf } from "../../../../../../kernel/client/upload/progress/completion-rules.ts";
import type { UploadProgress } from "../../../../../../kernel/boundary/upload-events.ts";
import type { HostList } from "../../../../../../kernel/core/wire/messages/message-types.ts";
import { ADDRESSES, UploaderTestBench, IMAGE, PATH } from "../uploader-test-bench.ts";

const [FIRST, SECOND] = ADDRESSES as [Address, Address];
const THIRD = "10.0.0.3:1" as Address;
const id = (number: number): MachineId => String(number).padStart(32, "0") as MachineId;

function hostList(sender: number, port: number, peers: readonly [number, string, string][]): HostList {
  return {
    hosts: new Map(peers.map(([number, name]) => [id(number), name])),
    details: {
      machine: id(sender),
      port,
      addresses: new Map(peers.map(([number, , address]) => [id(number), address])),
    },
  };
}

function accept(bench: UploaderTestBench, address: Address, list: HostList): ConnId {
  const uploadRequest = bench.uploadRequests.find(
    ({ conn }) => bench.state.links.conns.get(conn)?.address === address,
  );
  if (uploadRequest === undefined) throw new Error(`no upload was sent to ${address}`);
  const response = { type: "ReplaceDir", accepted: true, reason: null, ...list } as const;
  bench.deliver(uploadRequest.conn, { kind: "response", id: uploadRequest.id, response });
  return uploadRequest.conn;
}

function forwardReceipt(bench: UploaderTestBench, conn: ConnId, number: number, hostname: string): void {
  const receipt = { image: IMAGE, path: PATH, machine: id(number), hostname, forwarded: true };
  bench.deliver(conn, { kind: "notification", notification: { type: "ReceivedImage", ...receipt } });
}

function progress({ state }: UploaderTestBench): UploadProgress {
  const [transfer] = state.transfers;
  if (transfer === undefined) throw new Error("no transfer");
  return transferProgressOf(state, transfer);
}

function createSharedNameBench(): UploaderTestBench {
  const bench = new UploaderTestBench(["a"]);
  bench.dnsRecords.set("pool", [FIRST, SECOND, THIRD]);
  bench.blackholed.add(THIRD);
  return bench;
}

test("the uploader reports each server with its own address when several servers share one DNS name", () => {
  const bench = createSharedNameBench();
  const list = hostList(1, 1, [
    [2, "pool", SECOND],
    [3, "pool", THIRD],
  ]);
  forwardReceipt(bench, accept(bench, FIRST, list), 2, "pool");
  const { holders, missing } = progress(bench);
  expect(holders).toMatchObject([{ machine: id(2), address: SECOND }]);
  expect(missing?.map(({ machine, address }) => [machine, address])).toEqual([
    [id(3), THIRD],
    [id(1), FIRST],
  ]);
});

test("the uploader reports no address for a server that shares a DNS name when an older server supplies only that name", () => {
  const bench = createSharedNameBench();
  const conn = accept(bench, FIRST, { hosts: new Map([[id(3), "pool"]]) });
  forwardReceipt(bench, conn, 3, "pool");
  expect(progress(bench).holders).toEqual([{ machine: id(3), address: null, hostname: "pool" }]);
});

test("the uploader reports a peer with the port on which servers listen, not the port of the client's tunnel", () => {
  const bench = new UploaderTestBench(["a"]);
  bench.dnsRecords.set("n3", [THIRD]);
  const conn = accept(bench, FIRST, hostList(1, 24783, [[3, "n3", "10.0.0.3:24783"]]));
  forwardReceipt(bench, conn, 3, "n3");
  expect(progress(bench).holders).toMatchObject([{ address: "10.0.0.3:24783" }]);
  expect([...bench.state.links.dialled.keys()]).not.toContain(THIRD);
});

test("the uploader learns a peer's real port from a survey when it reaches an older server through a tunnel", () => {
  const bench = new UploaderTestBench(["a"]);
  const defaultPage = bench.surveyPage;
  const peers = { [id(3)]: { addr: "10.0.0.3:24783", name: "n3" } };
  bench.surveyPage = (address, path) =>
    address !== FIRST ? null : path === "/peers/" ? peers : defaultPage(address, path);
  bench.dnsRecords.set("n3", [THIRD]);
  bench.blackholed.add(THIRD);
  forwardReceipt(bench, accept(bench, FIRST, { hosts: new Map([[id(3), "n3"]]) }), 3, "n3");
  expect(progress(bench).holders).toMatchObject([{ address: THIRD }]);
  bench.wait(3_000);
  expect(progress(bench).holders).toMatchObject([{ address: "10.0.0.3:24783" }]);
});

test("the uploader reports a peer's listed port when it differs from the port of the entry point", () => {
  const bench = new UploaderTestBench(["a"]);
  const { details } = hostList(1, 1, [[3, "n3:7", "10.0.0.3:7"]]);
  const conn = accept(bench, FIRST, { hosts: new Map(), ...(details && { details }) });
  forwardReceipt(bench, conn, 3, "n3:7");
  expect(progress(bench).holders).toMatchObject([{ address: "10.0.0.3:7" }]);
});

test("counts a server once when it accepts the upload at two addresses", () => {
  const bench = new UploaderTestBench(["a"]);
  const conns = [FIRST, SECOND].map((address) => accept(bench, address, hostList(1, 1, [])));
  expect(progress(bench).missing).toHaveLength(1);
  for (const conn of conns) bench.sendReceipt(conn, 1, null);
  expect(bench.reports.at(-1)).toMatchObject({ type: "finished", ok: true, known: 1 });
});

test("the uploader lists an unresponsive entry point only once when it learns that server's machine ID from a peer", () => {
  const bench = new UploaderTestBench(["a"]);
  const defaultPage = bench.surveyPage;
  bench.surveyPage = (address, path) => (address === SECOND ? null : defaultPage(address, path));
  bench.dnsRecords.set("n2", [SECOND]);
  accept(bench, FIRST, { hosts: new Map([[id(2), "n2"]]) });
  bench.wait(3_000);
  expect(progress(bench).missing?.filter(({ address }) => address === SECOND)).toHaveLength(1);
});
