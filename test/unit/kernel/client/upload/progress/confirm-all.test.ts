/**
 * Tests that `--confirm all` also waits for servers that peers list but have never seen, and that the uploader reports
 * why a server does not have the image.
 */
import { expect, test } from "vitest";
import type { Address, ConnId, MachineId } from "../../../../../../kernel/core/model/ids.ts";
import type { UploaderReport } from "../../../../../../kernel/boundary/upload-events.ts";
import { didUploadsSucceed } from "../../../../../../kernel/client/upload/uploader.ts";
import { ADDRESSES, UploaderTestBench } from "../uploader-test-bench.ts";

const INDEX = new Uint8Array(3); // the index text that the test bench produces
const THIRD = "10.0.0.3:1" as Address;
const [FIRST, SECOND] = ADDRESSES as [Address, Address];
const idOf = (number: number): string => String(number).padStart(32, "0");

type Page = object | null;
type PageOverride = (address: Address, path: string) => Page | undefined;

/** Returns a test bench in which both entry points have confirmed the image. `surveyPage` overrides their status pages. */
function createConfirmedBench(pageOverride: PageOverride): UploaderTestBench {
  const bench = new UploaderTestBench(["a"], [], 0, "all");
  const defaultPage = bench.surveyPage;
  bench.surveyPage = (address, path) => {
    const page = pageOverride(address, path);
    return page === undefined ? defaultPage(address, path) : page;
  };
  for (const [at, conn] of [bench.accept(0), bench.accept(1)].entries())
    bench.sendReceipt(conn, at + 1, null);
  for (let remaining = 2; remaining > 0; remaining--) bench.respondWithIndex(INDEX);
  return bench;
}

const statusWithSilentPeers = (silent: readonly object[]) => ({ peers: { silent } });
const NEVER_SEEN = { addr: THIRD, name: "node3", since: null };
const finishedReport = ({ reports }: UploaderTestBench) =>
  reports.find((each): each is Extract<UploaderReport, { type: "finished" }> => each.type === "finished");

test("`--confirm all` waits until the deadline for a listed server that no peer has ever seen, and reports it as missing", () => {
  const bench = createConfirmedBench((address, path) =>
    address === THIRD ? null : path === "/status/" ? statusWithSilentPeers([NEVER_SEEN]) : undefined,
  );
  for (let minute = 0; minute < 29; minute++) bench.wait(60_000);
  expect(bench.stopped).toBe(false);
  bench.wait(60_000);
  expect([bench.stopped, didUploadsSucceed(bench.state)]).toEqual([true, false]);
  expect(finishedReport(bench)).toMatchObject({
    why: "deadline",
    holders: [{ hostname: "n1" }, { hostname: "n2" }],
    missing: [{ address: THIRD, silence: { name: "node3", since: null } }],
  });
});

test("`--confirm all` succeeds once an unresponsive server is removed from the peer lists", () => {
  let listed = true;
  const bench = createConfirmedBench((address, path) =>
    address === THIRD
      ? null
      : path === "/status/"
        ? statusWithSilentPeers(listed ? [NEVER_SEEN] : [])
        : undefined,
  );
  bench.wait(5_000);
  expect(bench.stopped).toBe(false);
  listed = false;
  bench.wait(30_000);
  expect([bench.stopped, didUploadsSucceed(bench.state)]).toEqual([true, true]);
});

test("`--confirm all` requests a confirmation directly from an unresponsive server once it comes online", () => {
  let isUp = false;
  const bench = createConfirmedBench((address, path) => {
    if (path !== "/status/") return address === THIRD && !isUp ? null : undefined;
    if (address !== THIRD) return statusWithSilentPeers(isUp ? [] : [NEVER_SEEN]);
    return isUp ? { machine_id: idOf(3), hostname: "n3", ...statusWithSilentPeers([]) } : null;
  });
  isUp = true;
  // In the next survey, the other servers still report the third one as silent.
  const previousPage = bench.surveyPage;
  bench.surveyPage = (address, path) =>
    address !== THIRD && path === "/status/"
      ? statusWithSilentPeers([NEVER_SEEN])
      : previousPage(address, path);
  bench.wait(30_000);
  for (let second = 0; second < 10; second++) bench.wait(1_000);
  expect([bench.stopped, bench.confirmRequests.length]).toEqual([false, 1]);
  bench.respondWithIndex(INDEX);
  expect([bench.stopped, didUploadsSucceed(bench.state)]).toEqual([true, true]);
});

test.each([
  ["a second address of a server that has confirmed", { machine_id: idOf(1) }, { site: {} }],
  ["a server that does not have the base directory", { machine_id: idOf(3) }, { other: {} }],
])("`--confirm all` does not wait for %s", (_, status, configs) => {
  const bench = createConfirmedBench((address, path) => {
    if (path === "/status/" && address === FIRST)
      return { machine_id: idOf(1), ...statusWithSilentPeers([NEVER_SEEN]) };
    if (address !== THIRD) return undefined;
    return path === "/status/"
      ? { ...status, ...statusWithSilentPeers([]) }
      : path === "/configs/"
        ? configs
        : undefined;
  });
  expect([bench.stopped, didUploadsSucceed(bench.state)]).toEqual([true, true]);
});

test("requires a separate confirmation from each of two servers that share a machine ID", () => {
  const statusAt = (address: Address) => ({
    machine_id: idOf(2),
    run: address,
    ...statusWithSilentPeers([]),
  });
  const others = { [idOf(2)]: { addr: SECOND }, [idOf(3)]: { addr: THIRD } };
  const bench = createConfirmedBench((address, path) => {
    if (address === FIRST) return path === "/peers/" ? others : undefined;
    return path === "/status/" ? statusAt(address) : undefined;
  });
  for (let second = 0; second < 10; second++) bench.wait(1_000);
  expect([bench.stopped, bench.confirmRequests.length]).toEqual([false, 1]);
  bench.respondWithIndex(INDEX);
  expect([bench.stopped, didUploadsSucceed(bench.state)]).toEqual([true, true]);
});

test("the uploader reports the unresponsive peers of the only server that accepted, even if the upload finishes immediately", () => {
  const bench = new UploaderTestBench(["a"]);
  const [first, second] = bench.uploadRequests.map(({ conn }) => conn) as [ConnId, ConnId];
  bench.surveyPage = (address, path) =>
    address === THIRD ? null : path === "/status/" ? statusWithSilentPeers([NEVER_SEEN]) : {};
  bench.refusesConnections = true;
  bench.feed({ kind: "conn_closed", conn: second, why: "refused" });
  bench.accept(0);
  bench.sendReceipt(first, 1, null);
  bench.wait(1_000);
  expect([bench.stopped, didUploadsSucceed(bench.state)]).toEqual([true, true]);
  expect(finishedReport(bench)).toMatchObject({
    why: "received",
    missing: expect.arrayContaining([expect.objectContaining({ address: THIRD })]),
  });
});

test("`--confirm all` succeeds when the servers are too old to report their unresponsive peers", () => {
  const bench = createConfirmedBench((_, path) =>
    path === "/status/" ? { peers: { listed: 3, known: 1 } } : undefined,
  );
  expect([bench.stopped, didUploadsSucceed(bench.state)]).toEqual([true, true]);
});

/**
 * Returns a test bench in which the first server accepts the upload and the second rejects it with
 * `timestamp_in_future`.
 */
function createFutureTimestampBench(clockOffsetOf: (address: Address) => number): UploaderTestBench {
  const bench = new UploaderTestBench(["a"]);
  const addressOfRequest = (at: number) =>
    bench.state.links.conns.get(bench.uploadRequests[at]?.conn ?? (0 as never))?.address;
  const at = addressOfRequest(0) === SECOND ? 0 : 1;
  const uploadRequest = bench.uploadRequests[at];
  if (uploadRequest === undefined) throw new Error("expected upload requests to two servers");
  bench.clockOffsetOf = clockOffsetOf;
  const future = { accepted: false, reason: "timestamp_in_future", hosts: new Map() } as const;
  bench.deliver(uploadRequest.conn, {
    kind: "response",
    id: uploadRequest.id,
    response: { type: "ReplaceDir", ...future },
  });
  bench.sendReceipt(bench.accept(1 - at), 1, null);
  return bench;
}

test.each([
  [
    "the server when another server agrees with the client",
    (each: Address) => (each === SECOND ? -600_000 : 0),
    "server",
  ],
  ["the client when both servers agree", () => -600_000, "client"],
  [
    "neither side when all three clocks differ",
    (each: Address) => (each === SECOND ? -600_000 : 900_000),
    null,
  ],
] as const)(
  "when a server rejects a timestamp as being in the future, the uploader attributes the clock skew to %s",
  (_, clockOffsetOf, wrongClock) => {
    const bench = createFutureTimestampBench(clockOffsetOf);
    expect(bench.reports.filter(({ type }) => type === "clocks")).toMatchObject([
      { host: SECOND, aheadMs: -600_000, wrong: wrongClock },
    ]);
    expect(bench.reports.at(-1)).toMatchObject({ type: "finished", ok: false });
  },
);

test.each([
  ["refuses connections", 0],
  ["drops connection attempts", 2_000],
])("an upload that fails immediately still reports the last-seen time of a dead server that %s", (_, ms) => {
  const bench = new UploaderTestBench(["a"]);
  const since = "2023-11-14T22:10:00.000Z";
  const defaultPage = bench.surveyPage;
  bench.surveyPage = (address, path) =>
    address === THIRD
      ? null
      : path === "/status/"
        ? statusWithSilentPeers([{ ...NEVER_SEEN, since }])
        : defaultPage(address, path);
  if (ms > 0) bench.blackholed.add(THIRD);
  const hosts = new Map([[idOf(3) as MachineId, THIRD]]);
  const uploadRequest = bench.uploadRequests.slice(0, 2);
  for (const { conn, id } of uploadRequest) {
    const response = { type: "ReplaceDir", accepted: true, reason: null, hosts } as const;
    bench.deliver(conn, { kind: "response", id, response });
  }
  bench.refusesConnections = true;
  for (const conn of bench.dialled.slice(2)) bench.feed({ kind: "conn_closed", conn, why: "refused" });
  for (const [at, { conn }] of uploadRequest.entries()) bench.sendReceipt(conn, at + 1, "check_refused");
  for (const { conn } of uploadRequest) bench.feed({ kind: "conn_closed", conn, why: "refused" });
  expect(bench.stopped).toBe(ms === 0);
  bench.wait(ms);
  expect(finishedReport(bench)).toMatchObject({ ok: false, why: "rejected", elapsedMs: 0 });
  expect(finishedReport(bench)?.missing).toContainEqual(
    expect.objectContaining({ address: THIRD, silence: expect.objectContaining({ since }) }),
  );
});

test("a server that confirms the image before its receipt arrives is reported as having it", () => {
  const bench = new UploaderTestBench(["a"], [], 0, "all");
  const defaultPage = bench.surveyPage;
  bench.surveyPage = (address, path) =>
    path === "/status/"
      ? { machine_id: idOf(ADDRESSES.indexOf(address) + 1), ...statusWithSilentPeers([]) }
      : defaultPage(address, path);
  const first = bench.accept(0);
  bench.accept(1);
  bench.sendReceipt(first, 1, null);
  for (let second = 0; second < 10 && !bench.stopped; second++) {
    while (bench.confirmRequests.length > 0) bench.respondWithIndex(INDEX);
    bench.wait(1_000);
  }
  expect(finishedReport(bench)).toMatchObject({
    ok: true,
    received: ["n1"],
    holders: [{ address: FIRST }, { address: SECOND }],
    missing: [],
  });
});

test.each([
  ["no server lists it", [], true],
  ["a server lists it", [{ addr: SECOND, name: "node2", since: null }], undefined],
])(
  "an unresponsive entry point is reported as unlisted only if it is in no peer list: %s",
  (_, silent, isUnlisted) => {
    const bench = new UploaderTestBench(["a"]);
    const [first, second] = bench.uploadRequests.map(({ conn }) => conn) as [ConnId, ConnId];
    const defaultPage = bench.surveyPage;
    bench.surveyPage = (address, path) =>
      address === SECOND
        ? null
        : path === "/status/"
          ? statusWithSilentPeers(silent)
          : defaultPage(address, path);
    bench.refusesConnections = true;
    bench.feed({ kind: "conn_closed", conn: second, why: "refused" });
    bench.accept(0);
    bench.sendReceipt(first, 1, null);
    bench.wait(1_000);
    const missing = finishedReport(bench)?.missing;
    expect(missing?.map((each) => [each.address, each.isUnlisted])).toEqual([[SECOND, isUnlisted]]);
  },
);
