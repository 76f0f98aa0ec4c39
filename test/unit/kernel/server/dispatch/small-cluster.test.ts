/**
 * Runs small simulated clusters end to end: replication, recovery of a lost image, and conflicts with existing files.
 *
 * @module-tag ci
 */
import { FEATURES } from "../../../../../kernel/core/features/feature.ts";
import { expect, test } from "vitest";
import type { Address } from "../../../../../kernel/core/model/ids.ts";
import type { UploaderReport } from "../../../../../kernel/boundary/upload-events.ts";
import type { FileName, RootName, StorageRoutine } from "../../../../../kernel/storage/io/syscall-types.ts";
import * as calls from "../../../../../kernel/storage/io/syscalls.ts";
import { removeTree } from "../../../../../kernel/storage/io/remove-tree.ts";
import { runRoutine } from "../../../../../kernel/storage/io/interpreter.ts";
import { kernelCast } from "../../../../../sim/runner/protocols/kernel-protocol.ts";
import { type Content, writeGeneratedTree } from "../../../../../sim/world/disk/content/generated-trees.ts";
import type { Host, HostObserver } from "../../../../../sim/world/hosts/host-types.ts";
import { SECOND } from "../../../../../sim/world/hosts/timeline.ts";
import { createWorld, type World } from "../../../../../sim/world/hosts/world.ts";

const SECRET = new Uint8Array(32).fill(7);
const DB = "/db" as RootName;
const IMAGES = "/srv" as RootName;
const SOURCE = "/src" as RootName;
const NAMES = ["n1", "n2", "n3"];
const CONTENT: Content = new Map([
  ["data.json", { kind: "file", bytes: new Uint8Array(100_000).fill(3), executable: false }],
  ["x y", { kind: "file", bytes: new Uint8Array(3), executable: false }],
]);
const UPLOADED_PATHS = ["current", "current/data.json", "current/x y"];

const addressOf = (name: string): Address => `10.0.0.${name.slice(1)}:24783` as Address;

function addNode(world: World, name: string, peers: readonly string[], append = false): Host {
  const host = world.addHost({
    name,
    address: addressOf(name),
    listens: true,
    disk: "weak",
    boot: (start) =>
      kernelCast.node(
        {
          name,
          address: addressOf(name),
          machine: name.slice(1).padStart(32, "0"),
          db: DB,
          directories: [{ key: "site", root: IMAGES }],
          levels: 1,
          append,
          clean: null,
          keepList: null,
          peers: peers.map((peer) => ({ name: peer, address: addressOf(peer) })),
          keys: (["known", "second"] as const).map((key) => ({
            key,
            publicKey: start.crypto.publicKeyOf(SECRET),
            until: null,
            uploads: true,
          })),
          isServing: true,
          space: [],
          features: FEATURES,
        },
        start,
      ),
  });
  host.disk.makeRoot(DB);
  host.disk.makeRoot(IMAGES);
  return host;
}

function addClient(world: World, name: string, to: readonly string[], content = CONTENT): Host {
  const host = world.addHost({
    name,
    address: addressOf(name),
    listens: false,
    disk: "weak",
    boot: (start) =>
      kernelCast.client(
        {
          name,
          address: addressOf(name),
          db: DB,
          source: SOURCE,
          id: 1,
          upload: {
            kind: "upload",
            client: name,
            path: "/site/current",
            content: 0,
            files: 0,
            bytes: 0,
            mode: "replace",
            skew: 0,
            frozen: false,
            key: "known",
            old: null,
            to,
          },
          servers: to.map(addressOf),
          secret: SECRET,
          oldImage: null,
          known: null,
          part: null,
          features: FEATURES,
        },
        start,
      ),
  });
  host.disk.makeRoot(SOURCE);
  writeGeneratedTree(host.disk, SOURCE, content);
  return host;
}

const filesOn = (host: Host): readonly string[] => [...host.disk.tree(IMAGES).keys()];

/** Starts three servers and uploads one image to them. */
function clusterWithUpload(observer: HostObserver = {}): { world: World; nodes: readonly Host[] } {
  const world = createWorld({ seed: "one", observer });
  const nodes = NAMES.map((name) => addNode(world, name, NAMES));
  for (const host of nodes) host.start();
  const client = addClient(world, "n9", ["n1"]);
  world.runUntil(3 * SECOND);
  client.start();
  world.runUntil(13 * SECOND);
  return { world, nodes };
}

test("replicates an upload to three servers and to a late joiner that none of them lists", () => {
  const reports: UploaderReport[] = [];
  const { world, nodes } = clusterWithUpload({ reported: (_, report) => reports.push(report) });
  expect(reports.at(-1)).toMatchObject({ type: "finished", ok: true });
  for (const host of nodes) expect(filesOn(host)).toEqual(UPLOADED_PATHS);
  const late = addNode(world, "n4", NAMES);
  late.start();
  world.runUntil(30 * SECOND);
  expect(filesOn(late)).toEqual(UPLOADED_PATHS);
});

test("downloads an image again after a restart if it has vanished from disk", () => {
  const traceEvents: string[] = [];
  const { world, nodes } = clusterWithUpload({
    traced: (host, traceEvent) => traceEvents.push(`${host.name} ${traceEvent}`),
  });
  const [, n2] = nodes;
  n2?.crash("kept");
  runRoutine(
    n2!.disk,
    (function* (): StorageRoutine<void> {
      yield* removeTree(yield* calls.root(IMAGES), "current" as FileName);
    })(),
  );
  expect(filesOn(n2!)).toEqual([]);
  n2?.disk.kill();
  n2?.start();
  world.runUntil(20 * SECOND);
  expect(traceEvents).toContain("n2 image_missing");
  expect(filesOn(n2!)).toEqual(UPLOADED_PATHS);
});

test("downloads a vanished image again even if the first write of the upload record fails", () => {
  const { world, nodes } = clusterWithUpload();
  const [, n2] = nodes;
  n2?.crash("kept");
  runRoutine(
    n2!.disk,
    (function* (): StorageRoutine<void> {
      yield* removeTree(yield* calls.root(IMAGES), "current" as FileName);
    })(),
  );
  n2?.disk.kill();
  let refusals = 0;
  n2?.disk.setFaultHook((call) => {
    if (call.call !== "create_file" || !call.name.includes(".new.state") || refusals > 0) return null;
    refusals += 1;
    return "no_space";
  });
  n2?.start();
  world.runUntil(20 * SECOND);
  expect(refusals).toBe(1);
  expect(filesOn(n2!)).toEqual(UPLOADED_PATHS);
});

/** A directory that the server has no record of, because another application created it or the database was lost. */
const UNKNOWN_DIRECTORY: Content = new Map([
  ["current", { kind: "directory" }],
  ["current/mine", { kind: "file", bytes: new Uint8Array(5), executable: false }],
]);

test("a joining server moves aside a directory that Ciruela did not create at an image's path, and downloads the peers' image", () => {
  const { world } = clusterWithUpload({});
  const late = addNode(world, "n4", ["n1", "n2", "n3", "n4"]);
  writeGeneratedTree(late.disk, IMAGES, UNKNOWN_DIRECTORY);
  late.start();
  world.runUntil(73 * SECOND);
  const [aside, mine, ...rest] = filesOn(late);
  expect(aside).toMatch(/^\.tmp\.foreign\.current\.[0-9a-z]+$/);
  expect([mine, ...rest]).toEqual([`${aside}/mine`, ...UPLOADED_PATHS]);
});

test("in an append-only directory, a server leaves a tree that Ciruela did not create in place, and retries the download with backoff", () => {
  const traceEvents: string[] = [];
  const { world } = clusterWithUpload({
    traced: (host, traceEvent) => traceEvents.push(`${host.name} ${traceEvent}`),
  });
  const late = addNode(world, "n4", ["n1", "n2", "n3", "n4"], true);
  writeGeneratedTree(late.disk, IMAGES, UNKNOWN_DIRECTORY);
  late.start();
  world.runUntil(73 * SECOND);
  const count = (traceEvent: string) => traceEvents.filter((each) => each === `n4 ${traceEvent}`).length;
  expect(count("problem")).toBe(1);
  expect(count("upload_refused")).toBeLessThan(8);
  expect(filesOn(late)).toEqual(["current", "current/mine"]);
});

test("a server whose case-insensitive disk cannot store an image aborts the download without retrying, while the other servers commit it", () => {
  const [traceEvents, reports]: [string[], UploaderReport[]] = [[], []];
  const observer: HostObserver = {
    traced: (host, traceEvent) => traceEvents.push(`${host.name} ${traceEvent}`),
    reported: (_, report) => reports.push(report),
  };
  const world = createWorld({ seed: "one", observer });
  const nodes = NAMES.map((name) => addNode(world, name, NAMES));
  const [n1, n2, n3] = nodes;
  n3?.disk.setNames(IMAGES, { fold: (name) => name.toLowerCase(), bytesMax: 255 });
  for (const host of nodes) host.start();
  const bytes = new Uint8Array(100_000).fill(4);
  const client = addClient(
    world,
    "n9",
    ["n1", "n3"],
    new Map([
      ["README", { kind: "file", bytes, executable: false }],
      ["readme", { kind: "file", bytes: bytes.subarray(1), executable: false }],
    ]),
  );
  world.runUntil(3 * SECOND);
  client.start();
  world.runUntil(13 * SECOND);
  const both = ["current", "current/README", "current/readme"];
  expect([n1, n2, n3].map((host) => filesOn(host!))).toEqual([both, both, []]);
  expect(reports).toContainEqual(expect.objectContaining({ type: "aborted", reason: "index_conflict" }));
  world.runUntil(613 * SECOND);
  const started = (name: string) =>
    traceEvents.filter((traceEvent) => traceEvent === `${name} download_started`).length;
  expect(NAMES.map(started)).toEqual([1, 1, 1]);
  expect(traceEvents.filter((traceEvent) => traceEvent === "n3 download_aborted")).toHaveLength(1);
  expect([n1, n2, n3].map((host) => filesOn(host!))).toEqual([both, both, []]);
});
