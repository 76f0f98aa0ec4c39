/** Tests when the `/caught-up` probe of one server begins to succeed. */
import { describe, expect, test } from "vitest";
import { utf8Encode } from "../../../../../../kernel/core/base/text.ts";
import type { Digest, VPath } from "../../../../../../kernel/core/model/ids.ts";
import { digestOfListing } from "../../../../../../kernel/core/wire/files/state-file.ts";
import type { Listing } from "../../../../../../kernel/core/wire/signed-state.ts";
import { caughtUp, formatHealth } from "../../../../../../kernel/server/monitoring/status/health.ts";
import { healthOf } from "../../../../../../kernel/server/monitoring/status/status.ts";
import type { FoundImage } from "../../../../../../kernel/storage/disk-results.ts";
import {
  addressOf,
  createRig,
  EMPTY_GOSSIP,
  foundImage,
  imageOf,
  pathOf,
  type Rig,
  type RigOptions,
  sentFrames,
  START_WALL_MS,
  stateOf,
} from "../../../node-rig.ts";

const SITE = "/site" as VPath;
const OLD = stateOf(imageOf(1), START_WALL_MS - 2_000);
const NEW = stateOf(imageOf(2), START_WALL_MS - 1_000);
const WITH_OLD = [foundImage(pathOf("a"), OLD)];

function start(found: readonly FoundImage[] = [], options: RigOptions = {}): Rig {
  const rig = createRig(options);
  rig.start(found);
  return rig;
}

/** Lets gossip rounds pass, and returns the probe's result. */
function probeAfter(rig: Rig, seconds = 1, everySecond = (): void => {}): string {
  for (let second = 0; second < seconds; second++) {
    everySecond();
    rig.wait(1_000);
  }
  const { ok, reason } = healthOf(rig.node, "/caught-up") ?? { ok: false, reason: "no such probe" };
  expect(ok).toBe(reason === "ok");
  return reason;
}

function gossip(rig: Rig, peer: number, listing: Listing): void {
  const baseDirs = new Map(listing.length === 0 ? [] : [[SITE, digestOfListing(listing)]]);
  rig.gossip(peer, { ...EMPTY_GOSSIP, baseDirs });
}

/** Gossips a listing that differs from the server's, and responds to the server's request for it. */
function offer(rig: Rig, peer: number, listing: Listing): void {
  gossip(rig, peer, listing);
  const dial = rig.all.findLast((each) => each.kind === "dial" && each.address === addressOf(peer));
  if (dial?.kind !== "dial") throw new Error("the server did not connect to the peer");
  const { conn, address } = dial;
  const [request] = sentFrames(rig.feed({ kind: "conn_open", conn, address, side: "dialled" }), conn);
  if (request?.kind !== "request") throw new Error("the server did not request the listing");
  const hash = digestOfListing([]);
  rig.respond(conn, request.id, { type: "GetBaseDir", configHash: hash, keepListHash: hash, listing });
}

const MISSING_DATA = "catching up: other servers have versions that this server does not have yet";
const waitingFor = (count: number): string =>
  `catching up: ${count} of the listed servers have not reported their versions yet`;

describe("a new server", () => {
  test("is caught up only once it has committed its peers' version, and stays so during later deployments", () => {
    const rig = start();
    expect(probeAfter(rig)).toBe(waitingFor(2));
    offer(rig, 1, [["a", NEW]]);
    gossip(rig, 2, [["a", NEW]]);
    expect(probeAfter(rig)).toBe(MISSING_DATA);
    rig.verify();
    rig.done("put_promise");
    rig.prepare(imageOf(2));
    expect(probeAfter(rig)).toBe(MISSING_DATA); // Its digest already equals those of its peers.
    rig.done("commit");
    expect(probeAfter(rig)).toBe("ok");
    rig.open(9);
    rig.upload(9, 1, "a", imageOf(3));
    rig.done("put_promise");
    expect(probeAfter(rig)).toBe("ok");
    rig.feed({ kind: "stop" });
    expect(probeAfter(rig)).toBe("the server is stopping");
  });

  test("does not trust another empty server while a third is unreachable", () => {
    const rig = start();
    expect(probeAfter(rig, 90, () => gossip(rig, 1, []))).toBe(waitingFor(1));
    gossip(rig, 2, []);
    expect(probeAfter(rig)).toBe("ok");
  });

  test("is not caught up if it rejects the signature of its peers' version", () => {
    const rig = start([], { peers: 1 });
    offer(rig, 1, [["a", NEW]]);
    for (const op of rig.verifies) rig.feed({ kind: "verified", op, holds: [false] });
    expect(probeAfter(rig, 90, () => gossip(rig, 1, [["a", NEW]]))).toBe(MISSING_DATA);
  });

  test("is caught up without peers, and starts again when it is given some before it has data", () => {
    const rig = start([], { peers: 0 });
    expect(probeAfter(rig)).toBe("ok");
    rig.feed({ kind: "peers_resolved", peers: [{ address: addressOf(1), name: "n1" }] });
    expect(probeAfter(rig)).toBe(waitingFor(1));
  });

  test("waits for a name in its peer list that does not resolve", () => {
    const rig = start([], { peers: 0 });
    rig.feed({ kind: "peers_resolved", peers: [], isPartial: true });
    expect(probeAfter(rig, 5)).toBe(waitingFor(1));
  });

  test("compares with eight peers of a large cluster, and with one that has its base directory", () => {
    const rig = start([], { peers: 30 });
    rig.gossip(30, { type: "ConfigSync", paths: [SITE] });
    for (let peer = 1; peer <= 12; peer++) gossip(rig, peer, []);
    expect(probeAfter(rig)).toMatch(/have not reported/);
    gossip(rig, 30, []);
    expect(probeAfter(rig)).toBe("ok");
  });

  test("requests all digests of a peer whose gossip packet may omit some", () => {
    const rig = start([], { peers: 1 });
    probeAfter(rig);
    const digest = digestOfListing([["a", NEW]]);
    const others = Array.from({ length: 10 }, (_, at): [VPath, Digest] => [`/other${at}` as VPath, digest]);
    const effects = rig.gossip(1, { ...EMPTY_GOSSIP, baseDirs: new Map(others) });
    expect(probeAfter(rig)).toBe(waitingFor(1));
    const body = utf8Encode(JSON.stringify({ "/site": { hash: digest } }));
    for (const each of effects)
      if (each.kind === "http_get" && each.path === "/base-dirs/")
        rig.feed({ kind: "http_got", op: each.op, body });
    expect(probeAfter(rig)).toBe(MISSING_DATA);
  });
});

describe("a restarted server", () => {
  test("is caught up as soon as all peers report its own digest", () => {
    const rig = start(WITH_OLD);
    for (const peer of [1, 2]) gossip(rig, peer, [["a", OLD]]);
    expect(probeAfter(rig)).toBe("ok");
  });

  test("does not wait for a peer that is behind", () => {
    const rig = start([foundImage(pathOf("a"), NEW)], { peers: 1 });
    offer(rig, 1, [["a", OLD]]);
    expect(probeAfter(rig)).toBe("ok");
  });

  test("waits 10 seconds for a minority of unreachable peers, and a minute for a majority", () => {
    const [withPeer, alone] = [start(WITH_OLD), start(WITH_OLD)];
    gossip(withPeer, 1, [["a", OLD]]);
    expect([probeAfter(withPeer, 9), probeAfter(withPeer, 3)]).toEqual([waitingFor(1), "ok"]);
    expect([probeAfter(alone, 59), probeAfter(alone, 3)]).toEqual([waitingFor(2), "ok"]);
  });

  test("keeps waiting for a version that is signed too far in the future for its clock", () => {
    const rig = start(WITH_OLD, { peers: 1 });
    const listing: Listing = [["a", stateOf(imageOf(2), START_WALL_MS + 3_600_000)]];
    offer(rig, 1, listing);
    expect(probeAfter(rig, 90, () => gossip(rig, 1, listing))).toBe(MISSING_DATA);
  });

  test("stops waiting for a version whose only holder has disappeared", () => {
    const rig = start(WITH_OLD);
    gossip(rig, 1, [["a", NEW]]);
    const repeat = (): void => gossip(rig, 2, [["a", OLD]]);
    expect([probeAfter(rig, 55, repeat), probeAfter(rig, 20, repeat)]).toEqual([MISSING_DATA, "ok"]);
  });
});

describe("a path whose files are missing", () => {
  test("delays a restarted server only if a peer lists it", () => {
    const found = [...WITH_OLD, { ...foundImage(pathOf("b"), OLD), missing: true }];
    const [lost, served] = [start(found, { peers: 1 }), start(found, { peers: 1 })];
    gossip(lost, 1, [["a", OLD]]);
    offer(served, 1, [
      ["a", OLD],
      ["b", OLD],
    ]);
    expect([probeAfter(lost), probeAfter(served)]).toEqual(["ok", MISSING_DATA]);
  });

  test("fails the probe while a peer serves it, and is restored ahead of lost paths", () => {
    const paths = Array.from("abcdefghijklmnopqrstuvwxyz", (name) => pathOf(name));
    const rig = start(
      paths.map((path) => foundImage(path, OLD)),
      { peers: 1, background: ["save_time"] },
    );
    const answerDisk = (): void => {
      for (const { request } of rig.pending.slice())
        if (request.kind === "find_deleted") rig.done("find_deleted", { kind: "deleted", paths });
    };
    probeAfter(rig, 12);
    gossip(
      rig,
      1,
      paths.map((path) => [path.slice(-1), OLD]),
    );
    expect(probeAfter(rig, 30, answerDisk)).toBe("ok");
    offer(rig, 1, [["m", OLD]]);
    expect(probeAfter(rig)).toBe("missing files: other servers have paths that this server has lost");
    rig.done("put_promise");
    rig.disk("load_index", { ok: false, code: "index_missing", detail: "" });
    probeAfter(rig, 7);
    expect(rig.pending.at(-1)?.request).toMatchObject({ kind: "put_promise", place: { path: "/site/m" } });
    rig.gossip(1, { ...EMPTY_GOSSIP, baseDirs: new Map([[SITE, digestOfListing([])]]) });
    expect(probeAfter(rig)).toBe("ok");
  });
});

describe("a peer's version that none of this server's keys has signed", () => {
  const [OWN_KEY, OTHER_KEY] = ["11".repeat(32), "22".repeat(32)];
  const LISTING: Listing = [
    ["a", OLD],
    ["extra", NEW],
  ];
  const REVOKED = "it was signed with a revoked key: deploy it again with a valid key";
  const UNKNOWN = `${MISSING_DATA}\n/site/extra: this server does not accept the key that signed it: give all servers the same deploy keys, or remove a revoked key from all of them\n`;

  function startRejecting(found: readonly FoundImage[], listing: Listing): Rig {
    const rig = start(found, { peers: 1 });
    offer(rig, 1, listing);
    for (const op of rig.verifies.splice(0)) rig.feed({ kind: "verified", op, holds: [false] });
    return rig;
  }

  /** Returns the probe's response after the peer has reported these keys, or has not responded. */
  function responseWith(rig: Rig, keys: object | null, listing = LISTING): string {
    const page = { hostname: "n1", machine_id: "1", mode: "open", now: 1, directories: { site: keys } };
    const body = keys === null ? null : utf8Encode(JSON.stringify(page));
    for (let second = 0; second < 10; second++) {
      gossip(rig, 1, listing);
      for (const each of rig.wait(1_000))
        if (each.kind === "http_get" && each.path === "/diagnostics/")
          rig.feed({ kind: "http_got", op: each.op, body });
    }
    return formatHealth(caughtUp(rig.node), true);
  }

  test.each([
    ["accepts another key", { deploy_keys: [OWN_KEY, OTHER_KEY] }],
    ["has retired another key", { deploy_keys: [OWN_KEY], retired_keys: [OTHER_KEY] }],
    ["does not report its keys", null],
  ])("blocks the probe while the peer %s, and is skipped once it has the same keys", (_, keys) => {
    const rig = startRejecting([...WITH_OLD, foundImage(pathOf("extra"), OLD)], LISTING);
    expect(responseWith(rig, keys)).toBe(UNKNOWN);
    expect(responseWith(rig, { deploy_keys: [OWN_KEY] })).toBe(
      `ok\n/site/extra: skipped, because ${REVOKED}\n`,
    );
    rig.open(9);
    rig.upload(9, 1, "extra", imageOf(3));
    rig.done("put_promise");
    rig.prepare(imageOf(3));
    rig.done("commit");
    expect(formatHealth(caughtUp(rig.node), true)).toBe("ok\n");
  });

  test("blocks the probe if the server has no version of that path, but not a probe for another path", () => {
    const rig = startRejecting(WITH_OLD, LISTING);
    expect(responseWith(rig, { deploy_keys: [OWN_KEY] })).toBe(`${MISSING_DATA}\n/site/extra: ${REVOKED}\n`);
    const passes = (query: string) => healthOf(rig.node, `/caught-up?${query}`)?.ok;
    const passing = ["path=/site/a", "path=%2Fsite%2Fa%2F"];
    const failing = [
      "path=/site",
      "path=/site/a&path=/site/extra",
      "path=/site/typo",
      "path=/other",
      "path=",
      "paht=/site/a",
    ];
    expect([...passing, ...failing].filter(passes)).toEqual(passing);
    rig.open(9);
    rig.upload(9, 1, "a", imageOf(3));
    rig.done("put_promise");
    probeAfter(rig, 2, () => gossip(rig, 1, [["a", NEW]]));
    expect(passes("path=/site/a")).toBe(true);
  });

  test("blocks the probe if the server would serve nothing", () => {
    const listing = LISTING.slice(1);
    const response = responseWith(startRejecting([], listing), { deploy_keys: [OWN_KEY] }, listing);
    expect(response).toBe(`${MISSING_DATA}\n/site/extra: ${REVOKED}\n`);
  });
});
