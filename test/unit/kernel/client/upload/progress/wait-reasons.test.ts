/** Tests an upload that is waiting for servers: it must report the cause of each wait and follow membership changes. */
import { expect, test } from "vitest";
import { createOutputState, applyReport } from "../../../../../../adapters/client/report/upload-state.ts";
import { drawUploads } from "../../../../../../adapters/cli/output/plain/progress-view.ts";
import { formatMissingServers } from "../../../../../../adapters/cli/output/plain/messages.ts";
import {
  type ConfirmRequirement,
  didUploadsSucceed,
} from "../../../../../../kernel/client/upload/uploader.ts";
import type { Address, ConnId, MachineId } from "../../../../../../kernel/core/model/ids.ts";
import type { UploaderReport } from "../../../../../../kernel/boundary/upload-events.ts";
import { UploaderTestBench, IMAGE, PATH } from "../uploader-test-bench.ts";

const INDEX = new Uint8Array(3);
const idOf = (server: number): MachineId => String(server).padStart(32, "0") as MachineId;
const addressOf = (server: number): Address => `10.0.0.${server}:1` as Address;

type FakeServer = {
  isUp: boolean;
  /** Listed peers that this server has seen. `silent` holds the listed peers that it has not seen. */
  peers: number[];
  silent: number[];
  /** Overrides for the server's status page. `peerFields` overrides the `peers` field of that page. */
  status: object;
  peerFields: object;
  downloading: object;
};

/**
 * A fake cluster. Servers 1 and 2 are the entry points and have accepted the upload. Both list server 3, which is down.
 */
class FakeCluster {
  readonly bench: UploaderTestBench;
  readonly servers = new Map<number, FakeServer>();
  readonly conns: ConnId[] = [];
  /** The paths of all status pages that the client has requested. */
  readonly requested: string[] = [];

  constructor(confirm: ConfirmRequirement | null = null, { isThirdKnown = true, pool = [1, 2, 3] } = {}) {
    for (const number of [1, 2, 3, 4]) {
      const others = [1, 2, 3].filter((each) => each !== number);
      const silent: number[] = isThirdKnown ? [] : others.filter((each) => each === 3);
      const peers = others.filter((each) => !silent.includes(each));
      this.servers.set(number, {
        isUp: number < 3,
        peers,
        silent,
        status: {},
        peerFields: {},
        downloading: {},
      });
    }
    const bench = (this.bench = new UploaderTestBench(["a"], [], 0, confirm));
    bench.surveyPage = (address, path) => this.#page(address, path);
    bench.dnsRecords.set("pool", pool.map(addressOf));
    bench.blackholed.add(addressOf(3)); // the upload connection hangs; later page requests fail at once (see `wait`)
    for (const { conn, id } of bench.uploadRequests.splice(0)) {
      const number = this.#numberAt(bench.state.links.conns.get(conn)?.address);
      const { peers } = this.server(number);
      const hosts = new Map(peers.map((each) => [idOf(each), "pool"]));
      const addresses = new Map(peers.map((each) => [idOf(each), addressOf(each)]));
      const details = { machine: idOf(number), port: 1, addresses };
      const response = { type: "ReplaceDir", accepted: true, reason: null, hosts, details } as const;
      bench.deliver(conn, { kind: "response", id, response });
      this.conns[number] = conn;
    }
    bench.blackholed.clear();
    bench.refusesConnections = true;
  }

  server(number: number): FakeServer {
    const server = this.servers.get(number);
    if (server === undefined) throw new Error(`no server ${number}`);
    return server;
  }

  /** Sends the receipts of servers 1 and 2, and their confirmations if any are requested. */
  deliver(): this {
    for (const number of [1, 2]) this.bench.sendReceipt(this.conns[number] as ConnId, number, null);
    while (this.bench.confirmRequests.length > 0) this.bench.respondWithIndex(INDEX);
    return this;
  }

  remove(removed: number, ...from: readonly number[]): void {
    for (const server of from.map((number) => this.server(number))) {
      server.peers = server.peers.filter((each) => each !== removed);
      server.silent = server.silent.filter((each) => each !== removed);
    }
  }

  wait(seconds: number): void {
    for (let tick = 0; tick < seconds * 2; tick++) {
      this.bench.wait(500);
      for (const { op, address, path } of this.bench.pageRequests.splice(0)) {
        const page = this.#page(address, path);
        const body = page === null ? null : new TextEncoder().encode(JSON.stringify(page));
        this.bench.feed({ kind: "http_got", op, body });
      }
    }
  }

  reports<Type extends UploaderReport["type"]>(
    type: Type,
  ): readonly Extract<UploaderReport, { type: Type }>[] {
    return this.bench.reports.filter(
      (each): each is Extract<UploaderReport, { type: Type }> => each.type === type,
    );
  }

  /** Returns the wait causes that were reported for one server, in order. */
  causesOf(number: number): readonly (string | undefined)[] {
    const changed = this.reports("waiting").flatMap((report) => report.changed);
    return changed.filter(({ address }) => address === addressOf(number)).map(({ cause }) => cause);
  }

  get outcome(): "waiting" | "succeeded" | "failed" {
    return !this.bench.stopped ? "waiting" : didUploadsSucceed(this.bench.state) ? "succeeded" : "failed";
  }

  #numberAt(address: Address | undefined): number {
    return Number(/\.(\d+):/.exec(address ?? "")?.[1]);
  }

  #page(address: Address, path: string): object | null {
    this.requested.push(path);
    const number = this.#numberAt(address);
    const { isUp, peers, silent, status, peerFields, downloading } = this.server(number);
    if (!isUp) return null;
    const rowOf = (peer: number) => ({ addr: addressOf(peer), name: "pool" });
    const list = { known: peers.length, resolved: true, silent: silent.map(rowOf), ...peerFields };
    const pages: Readonly<Record<string, object>> = {
      "/status/": { machine_id: idOf(number), run: "first", peers: list, ...status },
      "/peers/": Object.fromEntries(peers.map((peer) => [idOf(peer), rowOf(peer)])),
      "/configs/": { site: {} },
      "/cluster/configs/": {},
      "/downloading/": downloading,
    };
    return pages[path] ?? null;
  }
}

const MODES = [null, "all"] as const;

test.each(MODES)(
  "with --confirm %s, waits for a stopped server until every peer list has dropped it",
  (confirm) => {
    const cluster = new FakeCluster(confirm).deliver();
    cluster.wait(10);
    cluster.remove(3, 1);
    cluster.wait(20);
    expect(cluster.outcome).toBe("waiting");
    cluster.remove(3, 2);
    cluster.wait(6);
    expect(cluster.outcome).toBe("succeeded");
    expect(cluster.reports("membership")).toMatchObject([
      { change: "left", server: { address: addressOf(3) } },
    ]);
    expect(cluster.reports("finished")).toMatchObject([{ known: 2, missing: [] }]);
  },
);

test.each<[string, (server: FakeServer) => void]>([
  ["does not respond", (server) => void (server.isUp = false)],
  [
    "has restarted and never seen that server",
    (server) => Object.assign(server, { peers: [1], silent: [3] }),
  ],
  [
    "has restarted and not resolved its peer list",
    (server) =>
      Object.assign(server, { peers: [], status: { run: "second" }, peerFields: { resolved: false } }),
  ],
  [
    "sends an incomplete peer page",
    (server) => Object.assign(server, { peers: [], peerFields: { known: 2 } }),
  ],
])("keeps waiting for a stopped server when the last peer that lists it %s", (_, change) => {
  for (const confirm of MODES) {
    const cluster = new FakeCluster(confirm).deliver();
    cluster.wait(4);
    cluster.remove(3, 1);
    change(cluster.server(2));
    cluster.wait(25);
    expect([cluster.outcome, cluster.reports("membership")]).toEqual(["waiting", []]);
  }
});

test("an upload keeps waiting for a removed server when the other servers are too old to report their unresponsive peers", () => {
  const cluster = new FakeCluster().deliver();
  for (const number of [1, 2]) cluster.server(number).peerFields = { silent: undefined };
  cluster.remove(3, 1, 2);
  cluster.wait(25);
  expect(cluster.outcome).toBe("waiting");
});

test("--confirm all keeps waiting for a never-seen server when the only peer that lists it stops responding", () => {
  const cluster = new FakeCluster("all", { isThirdKnown: false });
  cluster.remove(3, 1);
  cluster.wait(4);
  cluster.deliver();
  cluster.wait(4);
  cluster.server(2).isUp = false;
  cluster.wait(25);
  expect(cluster.outcome).toBe("waiting");
});

test("`--confirm all` keeps waiting for a server that is still in the peer lists but whose name no longer resolves", () => {
  const cluster = new FakeCluster("all", { pool: [1, 2] });
  const [first, second] = [cluster.server(1), cluster.server(2)];
  for (const server of [first, second]) Object.assign(server, { peers: [], silent: [3] });
  cluster.wait(16);
  for (const server of [first, second])
    Object.assign(server, { silent: [], peerFields: { resolved: false } });
  cluster.deliver().wait(10);
  expect(cluster.outcome).toBe("waiting");
});

test("keeps the host name of a server after it stops responding", () => {
  const cluster = new FakeCluster().deliver();
  Object.assign(cluster.server(3), { isUp: true, status: { hostname: "n3" } });
  cluster.wait(5);
  cluster.server(3).isUp = false;
  cluster.wait(10);
  expect(cluster.reports("progress").at(-1)?.missing).toMatchObject([
    { hostname: "n3", cause: "unreachable" },
  ]);
});

test("reports a stopped server as unreachable before a slow survey has ended", () => {
  const cluster = new FakeCluster().deliver();
  cluster.bench.blackholed.add(addressOf(1));
  cluster.wait(5);
  expect(cluster.causesOf(3)).toEqual(["unreachable"]);
});

test("an upload stops waiting for two servers that are removed from the cluster together, although they listed each other", () => {
  const cluster = new FakeCluster();
  cluster.bench.sendReceipt(cluster.conns[1] as ConnId, 1, null);
  cluster.wait(4);
  cluster.server(2).isUp = false;
  cluster.remove(2, 1);
  cluster.remove(3, 1);
  cluster.wait(10);
  expect([cluster.outcome, cluster.reports("membership").length]).toEqual(["succeeded", 2]);
});

test("an upload waits for a new server that joins the cluster in place of a removed one", () => {
  const cluster = new FakeCluster().deliver();
  cluster.wait(4);
  cluster.server(4).isUp = true;
  cluster.remove(3, 1, 2, 4);
  for (const number of [1, 2]) cluster.server(number).peers.push(4);
  cluster.wait(10);
  const changes = cluster.reports("membership").map(({ change, server }) => `${change} ${server.address}`);
  expect([cluster.outcome, changes]).toEqual(["waiting", [`joined ${addressOf(4)}`, `left ${addressOf(3)}`]]);
  const receipt = { image: IMAGE, path: PATH, machine: idOf(4), hostname: "pool", forwarded: true };
  const notification = { type: "ReceivedImage", ...receipt } as const;
  cluster.bench.deliver(cluster.conns[1] as ConnId, { kind: "notification", notification });
  expect(cluster.outcome).toBe("succeeded");
});

test("a canary release fails when it is waiting for a canary server that has left the cluster", () => {
  const cluster = new FakeCluster();
  const [transfer] = cluster.bench.state.transfers;
  Object.assign(transfer?.signed ?? {}, { canary: { steps: [[idOf(3)]], retreat: null } });
  for (const number of [1, 2])
    cluster.server(number).downloading = { [PATH]: { image_id: IMAGE, waits_for: [idOf(3)] } };
  cluster.wait(15);
  expect(cluster.outcome).toBe("waiting");
  cluster.remove(3, 1, 2);
  cluster.wait(10);
  expect(cluster.reports("finished")).toMatchObject([{ ok: false, why: "canary_left" }]);
});

test("an upload reports once that a server has become unreachable, and no longer shows that server as fetching", () => {
  const cluster = new FakeCluster().deliver();
  const fetching = { [PATH]: { image_id: IMAGE, new_blocks: 4, missing_blocks: 2 } };
  Object.assign(cluster.server(3), { isUp: true, downloading: fetching });
  cluster.wait(5);
  cluster.server(3).isUp = false;
  cluster.wait(20);
  expect(cluster.causesOf(3)).toEqual(["fetching", "unreachable"]);
  const facts = createOutputState();
  const [upload] = cluster.bench.reports.flatMap((report) => applyReport(facts, report) ?? []);
  if (upload === undefined) throw new Error("no upload");
  expect(drawUploads([upload], { columns: 120, rows: 24, color: false })[1]).toMatch(
    /; unreachable: [^;]*3:1\)?$/,
  );
  expect(formatMissingServers(upload)).toEqual([expect.stringMatching(/3:1\)?: is not responding[^%]*$/)]);
});

test("an upload sends few status requests while all servers are fetching, and surveys them again when one stops", () => {
  const cluster = new FakeCluster("all");
  cluster.server(3).isUp = true;
  /** Returns the number of surveyed servers and of progress polls. */
  const fetch = (servers: readonly number[], from: number, to: number): readonly number[] => {
    cluster.requested.length = 0;
    for (let stored = from; stored < to; stored++) {
      const download = { image_id: IMAGE, new_blocks: 100, missing_blocks: 100 - stored };
      for (const [number, server] of cluster.servers)
        server.downloading = servers.includes(number) ? { [PATH]: download } : {};
      cluster.wait(1);
    }
    return ["/status/", "/downloading/"].map(
      (page) => cluster.requested.filter((each) => each === page).length,
    );
  };
  fetch([1, 2, 3], 0, 15);
  expect(fetch([1, 2, 3], 15, 30)).toEqual([0, 30]);
  expect(fetch([1, 2], 30, 34)[0]).toBe(3);
});

test.each([
  ["check", { downloading: { [PATH]: { image_id: IMAGE, is_checked: true } } }],
  ["canary", { downloading: { [PATH]: { image_id: IMAGE, waits_for: ["n1"] } } }],
  ["no_source", { downloading: { [PATH]: { image_id: IMAGE, has_source: false } } }],
  ["after", { status: { after_pending: [{ path: PATH, image: IMAGE }] } }],
  ["pending", {}],
])("an upload reports %s as the reason why it is waiting for a server in that state", (cause, state) => {
  const cluster = new FakeCluster().deliver();
  Object.assign(cluster.server(3), { isUp: true, ...state });
  cluster.wait(8);
  expect(cluster.causesOf(3)).toEqual([cause]);
});

test("`--confirm all` reports a server as unconfirmed when its receipt has arrived but the client's own check has not succeeded", () => {
  const cluster = new FakeCluster("all").deliver();
  const receipt = { image: IMAGE, path: PATH, machine: idOf(3), hostname: "pool", forwarded: true };
  const notification = { type: "ReceivedImage", ...receipt } as const;
  cluster.bench.deliver(cluster.conns[1] as ConnId, { kind: "notification", notification });
  cluster.wait(8);
  expect(cluster.causesOf(3)).toEqual(["unconfirmed"]);
  cluster.bench.wait(1_800_000);
  const facts = createOutputState();
  const [upload] = cluster.bench.reports.flatMap((report) => applyReport(facts, report) ?? []);
  expect(upload === undefined ? [] : formatMissingServers(upload)).toEqual([
    expect.stringMatching(/^missing: pool \(10.0.0.3:1\): it has sent a receipt, but has not confirmed/),
  ]);
});

test("an upload reports the shortfall when `--confirm N` requires more servers than remain in the cluster", () => {
  const cluster = new FakeCluster(3).deliver();
  cluster.remove(3, 1, 2);
  cluster.wait(15);
  const shortfalls = cluster.reports("waiting").flatMap(({ shortfall }) => shortfall ?? []);
  expect([cluster.outcome, shortfalls]).toEqual(["waiting", [{ required: 3, confirmed: 2 }]]);
});

/**
 * Returns a cluster in which server 3 is up but not connected, because a conditional upload uses all of its connections
 * for servers 1 and 2.
 */
function withIndirectServer(confirm: ConfirmRequirement | null, problemSubject: string): FakeCluster {
  const cluster = new FakeCluster(confirm);
  const { bench } = cluster;
  Object.assign(bench.state.config, { connections: 2 });
  for (const { job } of bench.state.transfers) Object.assign(job, { oldImage: "cd".repeat(32) });
  const conn = bench.state.links.dialled.get(addressOf(3)) as ConnId;
  bench.feed({ kind: "conn_closed", conn, why: "refused" });
  bench.refusesConnections = false;
  Object.assign(cluster.server(3), {
    isUp: true,
    status: { problems: [{ about: problemSubject, what: "no space" }] },
  });
  return cluster;
}

test.each(MODES)(
  "with --confirm %s, the client offers the upload directly to a server that reports a problem downloading it from peers",
  (confirm) => {
    for (const abort of ["no_space", null]) {
      const cluster = withIndirectServer(confirm, `download ${PATH}`);
      const { bench } = cluster;
      cluster.wait(15);
      expect(bench.uploadRequests, "before any server has committed the version").toEqual([]);
      cluster.deliver().wait(1);
      expect(bench.uploadRequests).toHaveLength(1);
      expect(bench.requests.findLast(({ type }) => type === "ReplaceDir")).toMatchObject({ oldImage: null });
      // If the server does not abort, its reported problem concerned an earlier version.
      bench.sendReceipt(bench.accept(0), 3, abort);
      while (bench.confirmRequests.length > 0) bench.respondWithIndex(abort === null ? INDEX : null);
      cluster.wait(1);
      expect(cluster.outcome).toBe(abort === null ? "succeeded" : "failed");
      expect(cluster.reports("aborted").map(({ reason }) => reason)).toEqual(abort === null ? [] : [abort]);
    }
  },
);

test("the client does not offer the upload directly to a server whose download problem concerns another path", () => {
  const cluster = withIndirectServer(null, "download /site/other").deliver();
  cluster.wait(10);
  expect([cluster.outcome, cluster.bench.uploadRequests]).toEqual(["waiting", []]);
});

const noticesOf = (cluster: FakeCluster) =>
  cluster.reports("waiting").flatMap(({ majority }) => majority ?? []);

test.each([true, false])(
  "--confirm majority succeeds with two of three servers (third seen: %s)",
  (isThirdKnown) => {
    const cluster = new FakeCluster("majority", { isThirdKnown }).deliver();
    cluster.wait(15); // the first survey's requests to server 3 hang until its deadline
    expect(cluster.outcome).toBe("succeeded");
    expect(cluster.reports("finished")[0]?.missing).toMatchObject([
      { address: addressOf(3), cause: "unreachable" },
    ]);
  },
);

test("a survey gives a proxy extra time to open its tunnels before it counts a server as down", () => {
  const cluster = new FakeCluster("majority");
  const { state } = cluster.bench;
  Object.assign(state.config, { tunnelMs: 15_000 });
  for (const { surveys } of state.clusters) Object.assign(surveys, { survey: null, nextAt: 0 });
  cluster.bench.blackholed.add(addressOf(3));
  cluster.deliver().wait(2);
  cluster.bench.blackholed.clear();
  cluster.wait(18);
  expect(cluster.outcome).toBe("waiting");
  cluster.wait(10);
  expect(cluster.outcome).toBe("succeeded");
});

test("--confirm majority waits for a server that is up", () => {
  const cluster = new FakeCluster("majority");
  cluster.server(3).isUp = true;
  cluster.deliver().wait(20);
  expect([cluster.outcome, noticesOf(cluster)]).toEqual(["waiting", []]);
});

test.each([
  ["has never been seen", { silent: [{ addr: addressOf(4), name: "web4" }] }],
  ["has a name that does not resolve", { resolved: false, unresolved: ["web4"] }],
])("--confirm majority does not accept two of four servers when the fourth %s", (_, peerFields) => {
  const cluster = new FakeCluster("majority");
  cluster.server(2).peerFields = peerFields;
  cluster.deliver().wait(20);
  expect([cluster.outcome, noticesOf(cluster)]).toEqual([
    "waiting",
    [{ kind: "short", confirmed: 2, total: 4 }],
  ]);
});

test("--confirm majority waits until a server has resolved its peer list", () => {
  const cluster = new FakeCluster("majority");
  for (const number of [1, 2]) cluster.server(number).peerFields = { resolved: false, unresolved: [] };
  cluster.deliver().wait(20);
  expect([cluster.outcome, noticesOf(cluster)]).toEqual(["waiting", [{ kind: "uncounted" }]]);
  cluster.server(1).peerFields = {};
  cluster.wait(10);
  expect(cluster.outcome).toBe("succeeded");
});

test("an upload without --confirm suggests `majority` once, within seconds", () => {
  const cluster = new FakeCluster().deliver();
  cluster.wait(6);
  expect(noticesOf(cluster)).toEqual([{ kind: "suggested" }]);
  cluster.wait(20);
  expect([cluster.outcome, noticesOf(cluster).length]).toEqual(["waiting", 1]);
});
