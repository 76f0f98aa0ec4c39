/**
 * Interop rows in which servers join late, restart or reconnect. Each must catch up, whichever implementation it runs.
 */
import { existsSync, readdirSync, readFileSync } from "node:fs";
import { until } from "../../rig/process.ts";
import { configured, flipped, killed, otherwise, removed, stateGone } from "./faults.ts";
import { imageOf } from "./image.ts";
import { RawClient } from "./raw-client.ts";
import { client as ours, type Row, servers } from "./row.ts";
import type { Scene } from "./scene.ts";
import { ODD, site } from "./trees.ts";
import { noise, tree, type Tree } from "./tree.ts";
import { holds } from "./wrong.ts";

const PATH = "/site/current";
const [V1, V2] = [site("one"), site("two")];
const VERSIONS = Array.from({ length: 6 }, (_, at) => [`/site/v${at}`, site(`version ${at}`)] as const);

async function haveVersions(scene: Scene, nodes: readonly number[]): Promise<void> {
  for (const [path, content] of VERSIONS) await scene.waitForImage(path, content, nodes);
}

function joins(
  id: string,
  title: string,
  cluster: string,
  first: readonly number[],
  late: number,
  plant: Row["plant"],
): Row {
  return {
    id,
    title,
    cluster,
    async run(scene) {
      await scene.startAll(first);
      const words = VERSIONS.flatMap(([path, content]) => ["--append", `${scene.source(content)}:${path}`]);
      const [entry = 1] = first;
      scene.expectStatus(await scene.client("sync", words, scene.hosts(entry)).ended, 0);
      await scene.upload("append", ODD, PATH, scene.hosts(entry));
      await scene.checkpoint("before the join");
      await scene.start(late);
      await haveVersions(scene, [late]);
      await scene.waitForImage(PATH, ODD, [late]);
      await scene.checkpoint("joined");
      await haveVersions(scene, [late]);
    },
    plant,
  };
}

/** Builds a row in which server 2 is down during a replace, and then restarts with its old data. */
function misses(
  id: string,
  title: string,
  cluster: string,
  signal: NodeJS.Signals,
  plant: Row["plant"],
): Row {
  return {
    id,
    title,
    cluster,
    async run(scene) {
      await scene.startWithImage(PATH, V1);
      await scene.stop(2, signal);
      await scene.upload("replace", V2, PATH, scene.hosts(1), {
        options: ["-e", "1s", "--early-hosts", "1", "--early-fraction", "0.1"],
      });
      await scene.upload("append", ODD, "/site/new", scene.hosts(1), {
        options: ["-e", "1s", "--early-hosts", "1", "--early-fraction", "0.1"],
      });
      await scene.checkpoint("missed");
      await scene.start(2);
      await scene.waitForImage(PATH, V2);
      await scene.waitForImage("/site/new", ODD);
    },
    plant,
  };
}

/** Builds a row in which two isolated servers accept different images for the same path, and are then connected. */
function conflict(id: string, title: string, older: number, append: boolean, plant: Row["plant"]): Row {
  return {
    id,
    title,
    cluster: "so",
    async run(scene) {
      scene.isolateServers();
      if (append) scene.setupAll((setup) => (setup.directories = { site: { appendOnly: true } }));
      await scene.startAll();
      const newer = 3 - older;
      await scene.upload("append", V1, PATH, scene.hosts(older));
      await scene.upload("append", V2, PATH, scene.hosts(newer));
      await scene.checkpoint("apart");
      await meet(scene);
      const [there, here]: readonly [Tree, Tree] = append ? [V1, V2] : [V2, V2];
      await scene.upload("append", ODD, "/site/after", scene.hosts(1));
      await scene.waitForImage("/site/after", ODD);
      await scene.waitForImage(PATH, there, [older]);
      await scene.waitForImage(PATH, here, [newer]);
    },
    plant,
  };
}

async function meet(scene: Scene): Promise<void> {
  for (const node of scene.all) {
    await scene.stop(node);
    scene.setup(node).peers = scene.all;
  }
  for (const node of scene.all) await scene.start(node);
}

/** Returns a fault that uploads a newer image to one server during the isolation, which changes the winner. */
function overtaken(node: number): Row["plant"] {
  return {
    at: "apart",
    what: `server ${node} gets an unexpected newer image`,
    act: (scene) => scene.upload("replace", site("overtaken"), PATH, scene.hosts(node)),
    expectedError: /has other bytes/,
  };
}

export const JOINS: readonly Row[] = [
  joins(
    "join-server",
    "a new --server catches up from two --other-server peers",
    "oos",
    [1, 2],
    3,
    flipped("joined", 3, "/site/v4", "/data/own"),
  ),
  joins(
    "join-other",
    "a new --other-server catches up from two --server peers",
    "sso",
    [1, 2],
    3,
    stateGone("joined", 3, "/site/v2"),
  ),
  joins(
    "join-mixed",
    "a new server catches up from one peer of each implementation",
    "sos",
    [1, 2],
    3,
    removed("joined", 3, "/site/v0", "/run"),
  ),
  {
    id: "join-unlisted",
    title: "a server catches up from a peer that does not list it",
    cluster: "so",
    needs: servers("answers to servers that it does not list"),
    async run(scene) {
      scene.setup(1).peers = [];
      await scene.startAll([1]);
      await scene.upload("append", V1, PATH, scene.hosts(1));
      await scene.checkpoint("before the join");
      await scene.start(2);
      await scene.waitForImage(PATH, V1);
    },
    plant: {
      at: "before the join",
      what: "the new server lists no peers",
      act: (scene) => void (scene.setup(2).peers = []),
      expectedError: /server 2 has/,
    },
  },
  misses(
    "restart-other-killed",
    "--other-server catches up after it was killed",
    "so",
    "SIGKILL",
    killed("missed", 1),
  ),
  misses(
    "restart-server-killed",
    "--server catches up after it was killed",
    "os",
    "SIGKILL",
    killed("missed", 1),
  ),
  misses(
    "restart-other-stopped",
    "--other-server catches up after a clean shutdown",
    "so",
    "SIGTERM",
    killed("missed", 1),
  ),
  misses(
    "restart-server-stopped",
    "--server catches up after a clean shutdown",
    "os",
    "SIGTERM",
    killed("missed", 1),
  ),
  conflict(
    "conflict-newer-at-other",
    "the newer of two conflicting images wins when --other-server has it",
    1,
    false,
    overtaken(1),
  ),
  conflict(
    "conflict-newer-at-server",
    "the newer of two conflicting images wins when --server has it",
    2,
    false,
    overtaken(2),
  ),
  conflict(
    "conflict-append-only",
    "each server keeps its own conflicting image in an append-only directory",
    1,
    true,
    configured(
      "the directory is not append-only",
      (scene) => scene.setupAll((setup) => (setup.directories = { site: {} })),
      /has other bytes/,
    ),
  ),
  {
    id: "conflict-equal-times",
    title: "both servers choose the same winner for equal timestamps",
    cluster: "so",
    needs: servers("a decision between equal timestamps"),
    async run(scene) {
      scene.isolateServers();
      await scene.startAll();
      const timestamp = Date.now();
      const [greater, smaller] = imageOf(V1).id > imageOf(V2).id ? [V1, V2] : [V2, V1];
      for (const [node, content] of [
        [1, greater],
        [2, smaller],
      ] as const) {
        const client = await RawClient.connect(scene, node);
        const at = scene.faultInjected && node === 2 ? timestamp + 1 : timestamp;
        await client.append({ path: PATH, content, timestamp: at });
        await scene.waitForImage(PATH, content, [node]);
        client.close();
        await scene.checkpoint("first of two");
      }
      await meet(scene);
      await scene.waitForImage(PATH, greater);
    },
    plant: otherwise("first of two", "the second is a millisecond newer", /has other bytes/),
  },
  {
    id: "killed-in-download-other",
    title: "--other-server completes a download after it was killed midway",
    cluster: "so",
    run: (scene) => killedInDownload(scene, 2),
    plant: killed("restarted", 1),
  },
  {
    id: "killed-in-download-server",
    title: "--server completes a download after it was killed midway",
    cluster: "so",
    run: (scene) => killedInDownload(scene, 1),
    plant: killed("restarted", 2),
  },
  {
    id: "killed-client-when-safe",
    title: "all servers finish when the client is killed after `safe to disconnect`",
    cluster: "sos",
    needs: [...ours("`safe to disconnect`"), ...servers("reports of the blocks that they hold")],
    run: killedWhenSafe,
    plant: configured(
      "server 3 has another key",
      (scene) => (scene.setup(3).masterKeys = [scene.unknownKey]),
      /server 3 has|the client/,
    ),
  },
];

/**
 * Kills a server during a download and checks that it completes the image. Our server must not fetch the blocks that it
 * had already written.
 *
 * The uploader withholds one file until the killed server has restarted. By then, the uploader is connected only to the
 * other server.
 */
async function killedInDownload(scene: Scene, victim: number): Promise<void> {
  await scene.startAll();
  const [given, held] = [noise("given", 2_000_000), noise("held", 100_000)];
  const content = tree({ "/given": given, "/held": held });
  imageOf(content); // Hash in advance, because a server closes an idle connection.
  const both = await Promise.all(scene.all.map((node) => RawClient.connect(scene, node)));
  const areOurs = !scene.isForeign("server") && !scene.isForeign("other-server");
  for (const client of both) {
    client.holdBlocks((file) => file === "/held" || !areOurs);
    await client.append({ path: PATH, content, timestamp: 1_700_000_000_000 });
  }
  const root = scene.rootOf(victim);
  const isWritten = (file: string): boolean => existsSync(file) && readFileSync(file).equals(given);
  await scene.until("both download", () => {
    if (!areOurs) return both.every((client) => client.count("GetBlock") > 0) ? null : "not yet";
    return readdirSync(root).some((stage) => isWritten(`${root}/${stage}/given`)) ? null : "not yet";
  });
  await scene.stop(victim);
  holds("a partial image is not visible", !existsSync(scene.imageDirectoryOf(victim, PATH)));
  const served = async (): Promise<number> => (areOurs ? scene.bytesOf(3 - victim, "served") : 0);
  const before = await served();
  await scene.start(victim);
  await scene.checkpoint("restarted");
  for (const client of both) client.releaseBlocks();
  await scene.waitForImage(PATH, content);
  const again = (await served()) - before - held.length;
  holds(`server ${victim} fetches ${again} bytes again`, again <= given.length * 0.05);
}

async function killedWhenSafe(scene: Scene): Promise<void> {
  await scene.startAll();
  const content = tree({ "/data": noise("safe", 4_000_000) });
  const running = scene.client("sync", ["--replace", `${scene.source(content)}:${PATH}`], scene.hosts(1));
  await until(
    "it is safe to disconnect",
    () => running.log().includes("safe to disconnect") || running.end() !== null,
    60_000,
  );
  await running.stop("SIGKILL");
  holds(
    `the client printed "safe to disconnect": ${running.log()}`,
    running.log().includes("safe to disconnect"),
  );
  await scene.waitForImage(PATH, content);
}
