/**
 * Tests that peers and clients cannot make a server do unbounded work or hold unbounded state, whichever identity they
 * claim.
 *
 * @module-tag ci
 */
import { expect, test } from "vitest";
import { BASE_ENTRIES_MAX, BASES_MAX, putCommitted } from "../../../../../kernel/reconciliation/catalog.ts";
import { DEFAULT_LIMITS } from "../../../../../kernel/boundary/config.ts";
import type { ConnId, Digest, VPath } from "../../../../../kernel/core/model/ids.ts";
import { PARKED_MAX } from "../../../../../kernel/rpc/flow-control.ts";
import { encodePacket, type GossipMessage } from "../../../../../kernel/core/wire/packets/packet-codec.ts";
import {
  addressOf,
  createRig,
  directoryOf,
  foundImage,
  imageOf,
  indexOf,
  machineOf,
  EMPTY_GOSSIP,
  pathOf,
  type Rig,
  SELF,
  sentFrames,
  sentPackets,
  stateOf,
  START_WALL_MS,
} from "../../node-rig.ts";

const watchingMessage = (paths: readonly VPath[]): GossipMessage => ({ ...EMPTY_GOSSIP, watching: paths });
const names = (count: number) => Array.from({ length: count }, (_, at) => `i${at}`);

function receivePacket(
  rig: ReturnType<typeof createRig>,
  from: number,
  machine: number,
  message: GossipMessage,
) {
  const packet = { machine: machineOf(machine), yourConfig: null, message };
  return sentPackets(rig.feed({ kind: "datagram", from: addressOf(from), bytes: encodePacket(packet) }));
}

test("rate-limits ConfigSync per address, however many machine IDs that address uses", () => {
  const rig = createRig();
  rig.start();
  const sent = Array.from({ length: 20 }, (_, at) =>
    receivePacket(rig, 1 + (at % 2), 100 + (at % 4), EMPTY_GOSSIP),
  ).flat();
  const lists = sent.filter(({ packet }) => packet.message.type === "ConfigSync");
  expect(lists.map(({ to }) => to)).toEqual([addressOf(1), addressOf(2)]);
  rig.wait(DEFAULT_LIMITS.configSyncIntervalMs);
  expect(receivePacket(rig, 1, 100, EMPTY_GOSSIP).map(({ packet }) => packet.message.type)).toContain(
    "ConfigSync",
  );
});

test("a server that truncates a peer's oversized list of configured directories keeps the directories that both servers have", () => {
  const keys = Array.from({ length: DEFAULT_LIMITS.configListMax + 100 }, (_, at) => `a${1_000 + at}`);
  const rig = createRig({ keys: [...keys, "site"], peers: 1 });
  rig.start();
  const paths = [...keys, "only-there", "site"].map((key) => `/${key}` as VPath);
  rig.gossip(1, { type: "ConfigSync", paths });
  expect(expectedHostsFor(rig, "x")).toEqual(new Map([[machineOf(1), "n1"]]));
});

test("a server that truncated a peer's list of configured directories requests it again after its own configuration changes", () => {
  const rig = createRig({ keys: ["other"], peers: 1 });
  rig.start();
  const many = Array.from({ length: DEFAULT_LIMITS.configListMax }, (_, at) => `/a${1_000 + at}` as VPath);
  const message = { type: "ConfigSync", paths: [...many, "/site" as VPath] } as const;
  rig.gossip(1, message);
  rig.feed({ kind: "config_changed", directories: [directoryOf("other"), directoryOf("site")] });
  rig.done("adopt", { kind: "adopted", found: [], kept: [], problems: [], unread: [], complete: true });
  const [round] = sentPackets(rig.wait(1_000));
  expect(round?.packet.yourConfig).toBe(null);
  rig.gossip(1, message);
  expect(expectedHostsFor(rig, "x")).toEqual(new Map([[machineOf(1), "n1"]]));
});

/** Uploads an image and returns the servers that the acceptance response lists as expected to store it. */
function expectedHostsFor(rig: Rig, name: string): unknown {
  rig.open(2);
  rig.upload(2, 1, name, imageOf(1));
  const [response] = sentFrames(rig.done("put_promise"), 2);
  return response?.kind === "response" && response.response.type === "ReplaceDir" && response.response.hosts;
}

test("a server eventually resumes gossip to a peer after a forged packet made that peer's address look like its own", () => {
  const rig = createRig();
  rig.start();
  rig.gossip(1, EMPTY_GOSSIP, SELF);
  const recipients = () => [...new Set(sentPackets(rig.wait(1_000)).map(({ to }) => to))];
  expect(recipients()).toEqual([addressOf(2)]);
  for (let second = 0; second < DEFAULT_LIMITS.recordExpiryMs / 1_000; second++) recipients();
  expect(recipients()).toEqual([addressOf(1), addressOf(2)]);
});

test("gossips to at most 100 unresponsive addresses per round, and eventually to all of them", () => {
  const rig = createRig({ peers: 250 });
  const sent = new Set<string>();
  const round = (effects: ReturnType<typeof rig.wait>) => sentPackets(effects).map(({ to }) => to);
  rig.start();
  for (let nth = 0; nth < 30; nth++) {
    const to = round(rig.wait(1_000));
    expect(new Set(to).size).toBe(100);
    for (const each of to) sent.add(each);
  }
  expect(sent.size).toBe(250);
});

test("a server processes a new gossip packet from a peer even after skipping identical repeats of the previous one", () => {
  const rig = createRig();
  rig.start();
  const digest = "ab".repeat(32) as Digest;
  const countDials = (message: GossipMessage) =>
    rig.gossip(1, message).filter(({ kind }) => kind === "dial").length;
  const other: GossipMessage = { ...EMPTY_GOSSIP, baseDirs: new Map([["/site" as VPath, digest]]) };
  expect([countDials(EMPTY_GOSSIP), countDials(EMPTY_GOSSIP), countDials(other)]).toEqual([0, 0, 1]);
});

test("a server replies with only a few packets when a peer watches many paths, and reports the remaining paths in later rounds", () => {
  const rig = createRig({ peers: 1 });
  rig.start(names(200).map((name, at) => foundImage(pathOf(name), stateOf(imageOf(at + 1), START_WALL_MS))));
  receivePacket(rig, 1, 1, EMPTY_GOSSIP);
  rig.wait(2_000);
  const sent = receivePacket(rig, 1, 1, watchingMessage(names(200).map(pathOf)));
  expect(sent.length).toBeLessThan(10);
  const reported = new Set<VPath>();
  for (let round = 0; round < 60; round++) {
    for (const { packet } of sentPackets(rig.wait(1_000))) {
      expect(packet.message.type).toBe("BaseDirs");
      if (packet.message.type === "BaseDirs")
        for (const path of packet.message.complete.keys()) reported.add(path);
    }
    receivePacket(rig, 1, 1, watchingMessage(names(200).map(pathOf)));
  }
  expect(reported.size).toBe(200);
});

/** Instruments a map and returns a function that reports how many entries have been iterated over since. */
function countIterations<K, V>(map: Map<K, V>): () => number {
  let iterations = 0;
  for (const name of ["keys", "values", "entries", Symbol.iterator] as const) {
    const all = map[name].bind(map) as () => IterableIterator<unknown>;
    Object.defineProperty(map, name, {
      *value() {
        for (const each of all()) {
          iterations += 1;
          yield each;
        }
      },
    });
  }
  return () => iterations;
}

test("when clients watch more paths than fit in a packet, a server gossips a different subset of them in each round", () => {
  const rig = createRig();
  rig.start();
  const signatures = [new Uint8Array(64)];
  for (let conn = 2; conn < 200; conn += 2) {
    rig.open(conn);
    for (let at = 0; at < 256; at++) {
      const path = pathOf(`conn${conn}-${"x".repeat(60)}-${at}`);
      const upload = { path, image: imageOf(1), timestamp: START_WALL_MS, signatures: [] };
      rig.request(conn, at, { type: "AppendDir", ...upload, ...(at === 0 ? { signatures } : {}) });
    }
  }
  expect(rig.node.receipts.paths.size).toBeGreaterThan(8_000);
  rig.wait(1_000);
  const { paths } = rig.node.receipts;
  const iterations = countIterations(paths);
  const [first, second] = [sentPackets(rig.wait(1_000)), sentPackets(rig.wait(1_000))];
  expect(first.length).toBeGreaterThan(0);
  // Each round visits each path at most once, however many packets it sends.
  expect(iterations()).toBeLessThanOrEqual(2 * paths.size);
  const sent = (packets: typeof first) =>
    packets.flatMap(({ packet: { message } }) => (message.type === "BaseDirs" ? message.watching : []));
  expect(sent(first).length).toBeGreaterThan(5);
  expect(sent(second)).not.toEqual(sent(first));
});

test("rejects an upload into a full base directory without crashing", () => {
  const rig = createRig();
  rig.start();
  rig.open(2);
  for (const name of names(BASE_ENTRIES_MAX)) {
    putCommitted(rig.node.catalog, pathOf(name), { timestamp: 1, image: imageOf(1), signatures: [] });
  }
  rig.node.catalog.dirty.clear();
  const response = sentFrames(rig.upload(2, 1, "one-more", imageOf(2))).at(-1);
  expect(response).toMatchObject({ response: { accepted: false, reason: "catalog_full" } });
});

test("rejects an upload if the catalog fills up while its upload record is being written", () => {
  const rig = createRig({ settings: { numLevels: 2 } });
  rig.start();
  rig.open(2);
  rig.upload(2, 1, "group/new", imageOf(2));
  for (const name of names(BASES_MAX)) {
    const path = `/more/${name}/v` as VPath;
    putCommitted(rig.node.catalog, path, { timestamp: 1, image: imageOf(1), signatures: [] });
  }
  rig.node.catalog.dirty.clear();
  const response = sentFrames(rig.done("put_promise")).at(-1);
  expect(response).toMatchObject({ response: { accepted: false, reason: "catalog_full" } });
  expect(rig.pending.map(({ request }) => request.kind)).toEqual(["abort"]);
});

test("rejects requests from unlisted hosts when the queue is full, and accepts them again after a connection closes", () => {
  const rig = createRig();
  rig.start();
  const { requestsPerConnMax } = DEFAULT_LIMITS;
  const requestIndex = (conn: number, id: number) =>
    sentFrames(rig.request(conn, id, { type: "GetIndex", image: imageOf(1), hint: null }));
  // Some requests of the first connection start at once and do not occupy the queue.
  const count = PARKED_MAX / requestsPerConnMax + 1;
  for (let conn = 1; conn <= count; conn++) {
    rig.open(conn);
    for (let id = 1; id < requestsPerConnMax; id++) requestIndex(conn, id);
  }
  rig.open(count + 1);
  const last = Array.from({ length: requestsPerConnMax }, (_, id) => requestIndex(count + 1, id)).flat();
  expect(last.length).toBeGreaterThan(0);
  expect(last.at(-1)).toMatchObject({ response: { type: "Error", text: "too_many_requests" } });
  rig.feed({ kind: "conn_closed", conn: 1 as ConnId, why: "closed" });
  expect(requestIndex(count + 1, 1_000)).toEqual([]); // Rejected requests no longer count against the connection's limit either.
});

test("still queues a few requests from an unlisted host when other hosts have filled the queue", () => {
  const rig = createRig();
  rig.start();
  const requestIndex = (conn: number, id: number) =>
    sentFrames(rig.request(conn, id, { type: "GetIndex", image: imageOf(1), hint: null }));
  const { requestsPerConnMax } = DEFAULT_LIMITS;
  for (let conn = 1; conn <= PARKED_MAX / requestsPerConnMax + 2; conn++) {
    rig.open(conn);
    for (let id = 1; id < requestsPerConnMax; id++) requestIndex(conn, id);
  }
  rig.open(9_999);
  expect(Array.from({ length: 10 }, (_, id) => requestIndex(9_999, id)).flat()).toEqual([]);
  expect(requestIndex(9_999, 10)).toMatchObject([{ response: { text: "too_many_requests" } }]);
});

test("a server limits the total number of receipt watches from unlisted hosts, but always allows each connection a few", () => {
  const rig = createRig();
  rig.start();
  const signatures: readonly Uint8Array[] = [];
  let conn = 0;
  for (; rig.node.receipts.paths.size < 8_192; conn++) {
    rig.open(conn);
    for (let at = 0; at < DEFAULT_LIMITS.watchesPerConnMax; at++) {
      const path = pathOf(`x${conn}-${at}`);
      rig.request(conn, at, {
        type: "AppendDir",
        path,
        image: imageOf(1),
        timestamp: START_WALL_MS,
        signatures,
      });
      const image = imageOf(conn * 1_000 + at);
      rig.frame(conn, { kind: "notification", notification: { type: "PublishImage", image } });
    }
  }
  rig.open(conn);
  const reasons = Array.from({ length: 9 }, (_, at) => {
    const path = pathOf(`last-${at}`);
    const image = imageOf(900_000 + at);
    const declared = rig.frame(conn, { kind: "notification", notification: { type: "PublishImage", image } });
    expect(declared).toMatchObject(
      at < 8 ? [] : [{ fields: { code: "too_many_watches" } }, { kind: "close", conn }],
    );
    return sentFrames(
      rig.request(conn, at, { type: "AppendDir", path, image, timestamp: START_WALL_MS, signatures }),
    )[0];
  });
  expect(reasons[7]).toMatchObject({ response: { reason: "signature_mismatch" } });
  expect(reasons[8]).toMatchObject({ response: { text: "too_many_watches" } });
});

test("does not decode a response when no request is pending", () => {
  const rig = createRig();
  rig.start();
  rig.open(2);
  // The frame is malformed, so a server that decoded it would log an error.
  expect(rig.feed({ kind: "frame", conn: 2 as ConnId, bytes: Uint8Array.of(0x84, 2, 0xff) })).toEqual([]);
});

test("keeps no state for frames that arrive on a closed connection", () => {
  const rig = createRig();
  rig.start();
  rig.frame(4, { kind: "notification", notification: { type: "PublishImage", image: imageOf(1) } });
  expect(rig.node.receipts.byConn.size).toBe(0);
});

test("immediately rejects requests beyond the per-connection limit", () => {
  const rig = createRig();
  rig.start();
  rig.open(2);
  const { requestsPerConnMax } = DEFAULT_LIMITS;
  const requestIndex = (id: number) =>
    sentFrames(rig.request(2, id, { type: "GetIndex", image: imageOf(1), hint: null }));
  for (let id = 0; id < requestsPerConnMax; id++) expect(requestIndex(id)).toEqual([]);
  expect(requestIndex(requestsPerConnMax)).toMatchObject([
    { response: { type: "Error", text: "too_many_requests" } },
  ]);
  rig.disk("read_index", { ok: false, code: "index_missing", detail: "" });
  expect(requestIndex(requestsPerConnMax + 1)).toEqual([]);
});

test("expires a peer's gossiped state after a long silence", () => {
  const rig = createRig();
  rig.start();
  rig.gossip(1, { ...EMPTY_GOSSIP, complete: new Map([[pathOf("x"), imageOf(1)]]), watching: [pathOf("y")] });
  const reported = () => {
    const peer = rig.node.gossip.view.peers.get(machineOf(1));
    return [peer?.complete.size, peer?.watching.size];
  };
  const seconds = DEFAULT_LIMITS.recordExpiryMs / 1_000;
  for (let second = 1; second < seconds; second++) rig.wait(1_000);
  expect(reported()).toEqual([1, 1]);
  for (let second = 0; second < 2; second++) rig.wait(1_000);
  expect(reported()).toEqual([0, 0]);
});

test("rotates through base directories, so that five rounds announce all 50 digests", () => {
  const rig = createRig({ settings: { numLevels: 2 } });
  rig.start(names(50).map((name) => foundImage(pathOf(`${name}/x`), stateOf(imageOf(1), START_WALL_MS))));
  rig.wait(1_000);
  const sent = new Set<VPath>();
  for (let round = 0; round < 5; round++)
    for (const { packet } of sentPackets(rig.wait(1_000)))
      if (packet.message.type === "BaseDirs")
        for (const base of packet.message.baseDirs.keys()) sent.add(base);
  expect(sent.size).toBe(50);
});

test("drops the digest of a base directory that becomes empty again", () => {
  const rig = createRig({ settings: { numLevels: 2 } });
  rig.start();
  rig.open(2);
  for (let id = 1; id <= 9; id++) {
    const path = `/site/base${id}/x` as VPath;
    const image = imageOf(id);
    const signatures = [new Uint8Array(64)];
    rig.request(2, id, {
      type: "ReplaceDir",
      oldImage: null,
      path,
      image,
      timestamp: START_WALL_MS,
      signatures,
    });
    rig.verify();
    rig.done("put_promise");
    expect(rig.node.antiEntropy.digests.size).toBe(1);
    rig.done("load_index", { kind: "index", index: indexOf(image, 1) });
    rig.disk("prepare_stage", { ok: false, code: "index_conflict", detail: "" });
    expect(rig.node.antiEntropy.digests.size).toBe(0);
  }
});
