/** Tests `/caught-up` on a server whose trees are unverified, against peers with various `/newest/` pages. */
import { expect, test } from "vitest";
import { parsePathParameters } from "../../../../../../kernel/boundary/status/status-page-parser.ts";
import { utf8Encode } from "../../../../../../kernel/core/base/text.ts";
import type { VPath } from "../../../../../../kernel/core/model/ids.ts";
import type { Features } from "../../../../../../kernel/core/features/feature.ts";
import { encodePacket } from "../../../../../../kernel/core/wire/packets/packet-codec.ts";
import { ownDigest } from "../../../../../../kernel/server/replication/anti-entropy/digests.ts";
import { setTreeState } from "../../../../../../kernel/reconciliation/catalog.ts";
import { markDamaged } from "../../../../../../kernel/server/maintenance/scrub/scrub-scheduler.ts";
import { formatHealth } from "../../../../../../kernel/server/monitoring/status/health.ts";
import { healthOf } from "../../../../../../kernel/server/monitoring/status/status.ts";
import {
  addressOf,
  createRig,
  EMPTY_GOSSIP,
  foundImage,
  imageOf,
  machineOf,
  pathOf,
  START_WALL_MS,
  stateOf,
} from "../../../node-rig.ts";

const SITE = "/site" as VPath;
const STATE = stateOf(imageOf(1), START_WALL_MS - 1_000);
const VERIFIED = { image: imageOf(1) };
const VERIFYING = { ...VERIFIED, verifying: true };

/** A peer's entry for a path. Null is a failed request. */
type Entry = object | null | undefined;

/** Starts a server whose scrub never gets a result, with peers that gossip its own digest. */
function restoredServer(peers: number, names: readonly string[] = ["a"], features: Features = ["records"]) {
  const rig = createRig({ peers });
  rig.start(names.map((name) => ({ ...foundImage(pathOf(name), STATE), isOther: name !== "own" })));
  const requests = () =>
    rig.all.filter((each) => each.kind === "http_get" && each.path.startsWith("/newest/"));
  let answered = 0;

  function respond(entryOf: (peer: number, path: VPath) => Entry): void {
    for (let request = requests()[answered]; request?.kind === "http_get"; request = requests()[++answered]) {
      const peer = Array.from({ length: peers + 1 }, (_, at) => addressOf(at)).indexOf(request.address);
      const entries = parsePathParameters(request.path).map((path) => [path, entryOf(peer, path)]);
      const page = utf8Encode(JSON.stringify(Object.fromEntries(entries)));
      rig.feed({ kind: "http_got", op: request.op, body: entries[0]?.[1] === null ? null : page });
    }
  }

  function gossip(peer: number): void {
    const baseDirs = new Map([[SITE, ownDigest(rig.node, SITE)!]]);
    const packet = { machine: machineOf(peer), yourConfig: rig.node.directories.digest, features };
    const bytes = encodePacket({ ...packet, message: { ...EMPTY_GOSSIP, baseDirs } });
    rig.feed({ kind: "datagram", from: addressOf(peer), bytes });
  }

  function run(seconds: number, entryOf?: (peer: number, path: VPath) => Entry): void {
    for (let second = 0; second < seconds; second++) {
      for (let peer = 1; peer <= peers; peer++) gossip(peer);
      rig.wait(1_000);
      if (entryOf !== undefined) respond(entryOf);
    }
  }

  function probe(query = ""): string {
    const health = healthOf(rig.node, `/caught-up${query}`);
    return `${health?.ok ? 200 : 503} ${health?.reason.split(":")[0]}`;
  }
  return { rig, run, probe, requests };
}

test("a single server passes while it verifies a tree, and after that tree has failed", () => {
  const { rig, run, probe, requests } = restoredServer(0);
  const pathLine = () => formatHealth(healthOf(rig.node, "/caught-up")!, true).split("\n")[1];
  run(2);
  expect([probe(), pathLine()]).toEqual(["200 verifying", "/site/a: its files are being verified"]);
  markDamaged(rig.node, pathOf("a"), { wrong: "differs" });
  expect([probe("?path=/site/a"), pathLine()]).toEqual([
    "200 verifying",
    "/site/a: its files are damaged, or those of another version",
  ]);
  expect(requests()).toEqual([]);
});

test.each([
  ["a verified copy", VERIFIED, "503 verifying"],
  ["a verified copy of another version", { image: imageOf(2) }, "503 verifying"],
  ["a verified copy and a download", { image: imageOf(2), committed: VERIFIED }, "503 verifying"],
  ["an unverified copy", VERIFYING, "200 verifying"],
  ["an unverified copy and a repair", { ...VERIFIED, committed: VERIFYING }, "200 verifying"],
  ["only a download", { ...VERIFIED, committed: null }, "200 verifying"],
  ["lost its files", { ...VERIFIED, missing: true }, "200 verifying"],
  ["nothing", undefined, "200 verifying"],
])("fails until the peers have responded, and then decides if the last of 12 has %s", (_, entry, result) => {
  const { run, probe } = restoredServer(12);
  run(3);
  expect(probe()).toBe("503 verifying");
  run(1, (peer) => (peer === 12 ? entry : VERIFYING));
  expect(probe()).toBe(result);
});

test("follows a peer that verifies its copy, misses a request, and becomes unreachable", () => {
  const { rig, run, probe } = restoredServer(1);
  const steps: readonly [number, Entry][] = [
    [3, VERIFYING],
    [4, VERIFIED],
    [4, null],
    [10, null],
    [4, VERIFIED],
  ];
  const results = steps.map(([seconds, entry]) => {
    run(seconds, () => entry);
    return probe().slice(0, 3);
  });
  expect(results).toEqual(["200", "503", "503", "200", "503"]);
  setTreeState(rig.node.catalog, pathOf("a"), "as_recorded");
  expect(probe()).toBe("200 ok");
});

test("decides each of many paths by itself, and stops its requests once they are verified", () => {
  const names = Array.from({ length: 400 }, (_, at) => `path-${at}`);
  const { rig, run, probe, requests } = restoredServer(2, [...names, "own"]);
  run(3, (peer, path) => (peer === 2 && path === "/site/path-7" ? VERIFIED : VERIFYING));
  expect(
    ["/site/path-7", "/site/path-399", "/site/own", "/site"].map((path) => probe(`?path=${path}`)),
  ).toEqual(["503 verifying", "200 verifying", "200 ok", "503 verifying"]);
  for (const name of names) setTreeState(rig.node.catalog, pathOf(name), "as_recorded");
  const before = requests().length;
  run(10, () => VERIFIED);
  expect([requests().length, rig.node.antiEntropy.copySurvey.results.size]).toEqual([before, 0]);
});

test("does not count a peer that runs 0.6.12", () => {
  const { run, probe, requests } = restoredServer(1, ["a"], []);
  run(3);
  expect([probe(), requests()]).toEqual(["200 verifying", []]);
});
