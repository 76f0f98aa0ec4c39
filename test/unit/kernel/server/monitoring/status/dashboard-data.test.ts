/** Tests the summary that a server provides to the dashboard. */
import { problemSaying } from "../../../../../support/problems.ts";
import { expect, test } from "vitest";
import { overviewOf, pathsAfter } from "../../../../../../kernel/server/monitoring/status/dashboard-data.ts";
import { setProblem } from "../../../../../../kernel/server/state/monitoring/problems.ts";
import { statusPage } from "../../../../../../kernel/server/monitoring/status/status.ts";
import {
  addressOf,
  createRig,
  foundImage,
  imageOf,
  indexOf,
  pathOf,
  stageWithMissingBlocks,
  stateOf,
  START_WALL_MS,
} from "../../../node-rig.ts";

const START_TIME = new Date(START_WALL_MS).toISOString();

test("the dashboard summary includes the versions of the requested paths and the running downloads", () => {
  const rig = createRig();
  rig.start([foundImage(pathOf("a"), stateOf(imageOf(1), START_WALL_MS))]);
  rig.open(2);
  rig.upload(2, 1, "x", imageOf(2));
  rig.done("put_promise");
  rig.done("load_index", { kind: "index", index: indexOf(imageOf(2), 4) });
  rig.done("prepare_stage", stageWithMissingBlocks(4, [1, 3]));
  expect(overviewOf(rig.node, ["/site/a", "/site/x", "/site/../a", "<b>"])).toMatchObject({
    images: 1,
    downloads: 1,
    running: [{ path: "/site/x", image_id: imageOf(2), timestamp: START_TIME }],
    paths: {
      "/site/a": { image: imageOf(1), timestamp: START_TIME },
      "/site/x": null,
      "/site/../a": null,
      "<b>": null,
    },
  });
});

test("the dashboard summary includes the security mode and the rounded free space of the base directory's disk", () => {
  const rig = createRig();
  rig.start();
  const [{ root } = { root: null }] = rig.node.config.directories;
  const volumes = [
    { root, totalBytes: 9e12, freeBytes: 1_234_567_890_123 },
    { root: null, totalBytes: 9e12, freeBytes: 5e11 },
  ];
  rig.feed({ kind: "space", places: volumes });
  expect(overviewOf(rig.node, [])).toMatchObject({ mode: "open", free_bytes: 1.23e12 });
});

test("paging through the dashboard's path list returns every path exactly once, whatever the directories are named", () => {
  const names = ["a/b", "a/b c", "a/a", "a b/c", "a-b/c", "b/c", "ü/a"];
  const rig = createRig({ settings: { numLevels: 2 } });
  rig.start(names.map((name, at) => foundImage(pathOf(name), stateOf(imageOf(at + 1), START_WALL_MS))));
  const all = Object.keys(pathsAfter(rig.node, ""));
  expect(all.toSorted()).toEqual(names.map(pathOf).toSorted());
  for (const [at, path] of all.entries())
    expect(Object.keys(pathsAfter(rig.node, path))).toEqual(all.slice(at + 1));
  expect(pathsAfter(rig.node, "/site/b/c")).toMatchObject({ "/site/ü/a": { timestamp: START_TIME } });
});

test("keeps a problem's start time when its message changes", () => {
  const rig = createRig({ peers: 0 });
  rig.start();
  rig.feed({ kind: "files_kept", files: "peers", why: "peers.txt:1: wrong" });
  rig.wait(60_000);
  rig.feed({ kind: "files_kept", files: "peers", why: "peers.txt:2: odd" });
  const problems = [{ about: "peers", what: "peers.txt:2: odd", since: START_TIME }];
  expect(statusPage(rig.node, "/status/")).toMatchObject({ problems });
  expect(overviewOf(rig.node, [])).toMatchObject({ problems });
});

test("the dashboard summary still shows the `network` problem when problems for a hundred silent peers exceed its limit", () => {
  const rig = createRig();
  rig.start();
  for (let at = 0; at < 100; at++)
    setProblem(rig.node, `peer 10.0.1.${at}:1`, problemSaying("does not answer"));
  setProblem(rig.node, "network", problemSaying("no other server has been heard"));
  const { problems } = overviewOf(rig.node, []) as { problems: readonly { about: string }[] };
  expect([problems.length, problems[0]?.about]).toEqual([50, "network"]);
});

test("the dashboard summary stays below the 64 KiB that peers accept, however long its problems are", () => {
  const rig = createRig();
  rig.start();
  for (let at = 0; at < 50; at++)
    setProblem(rig.node, `start: /site/${at}`, problemSaying("é".repeat(1_000)));
  const overview = overviewOf(rig.node, []);
  expect(overview).toHaveProperty("problems.0.code", "config_file");
  expect(Buffer.byteLength(JSON.stringify(overview))).toBeLessThan(64 * 1024);
});

test("the dashboard summary includes the addresses in the peer list that the server has identified as its own", () => {
  const rig = createRig();
  rig.start();
  expect(overviewOf(rig.node, [])).toMatchObject({ addresses: [] });
  rig.node.membership.ownAddresses.add(addressOf(1));
  expect(overviewOf(rig.node, [])).toMatchObject({ addresses: [addressOf(1)] });
});
