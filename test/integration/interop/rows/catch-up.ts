/**
 * Interop rows in which servers join late, restart or reconnect. Each must catch up, whichever implementation it runs.
 */
import { existsSync, readdirSync, readFileSync } from "node:fs";
import { until } from "../../../support/rig/child-processes.ts";
import {
  misconfigure,
  flipFileBit,
  killServer,
  faultHandledByRow,
  removeImageFile,
  deleteStateFile,
} from "../harness/faults.ts";
import { imageOf } from "../fixtures/reference-index.ts";
import { RawClient } from "../harness/raw-client.ts";
import { requiresOfClient, type InteropRow, requiresOfServers } from "../harness/row.ts";
import type { InteropHarness } from "../harness/interop-harness.ts";
import { UNUSUAL_NAMES_TREE, sampleSite } from "../fixtures/sample-trees.ts";
import { seededBytes, tree, type FixtureTree } from "../fixtures/file-tree.ts";
import { expectTrue } from "../harness/assertions.ts";

const PATH = "/site/current";
const [V1, V2] = [sampleSite("one"), sampleSite("two")];
const VERSIONS = Array.from({ length: 6 }, (_, at) => [`/site/v${at}`, sampleSite(`version ${at}`)] as const);

async function waitForAllVersions(harness: InteropHarness, nodes: readonly number[]): Promise<void> {
  for (const [path, content] of VERSIONS) await harness.waitForImage(path, content, nodes);
}

function lateJoinRow(
  id: string,
  title: string,
  cluster: string,
  first: readonly number[],
  late: number,
  plant: InteropRow["plant"],
): InteropRow {
  return {
    id,
    title,
    cluster,
    async run(harness) {
      await harness.startAll(first);
      const args = VERSIONS.flatMap(([path, content]) => ["--append", `${harness.source(content)}:${path}`]);
      const [entry = 1] = first;
      harness.expectStatus(await harness.client("sync", args, harness.hosts(entry)).ended, 0);
      await harness.upload("append", UNUSUAL_NAMES_TREE, PATH, harness.hosts(entry));
      await harness.checkpoint("before the join");
      await harness.start(late);
      await waitForAllVersions(harness, [late]);
      await harness.waitForImage(PATH, UNUSUAL_NAMES_TREE, [late]);
      await harness.checkpoint("joined");
      await waitForAllVersions(harness, [late]);
    },
    plant,
  };
}

/** Builds a row in which server 2 is down during a replace, and then restarts with its old data. */
function restartRow(
  id: string,
  title: string,
  cluster: string,
  signal: NodeJS.Signals,
  plant: InteropRow["plant"],
): InteropRow {
  return {
    id,
    title,
    cluster,
    async run(harness) {
      await harness.startWithImage(PATH, V1);
      await harness.stop(2, signal);
      await harness.upload("replace", V2, PATH, harness.hosts(1), {
        options: ["-e", "1s", "--early-hosts", "1", "--early-fraction", "0.1"],
      });
      await harness.upload("append", UNUSUAL_NAMES_TREE, "/site/new", harness.hosts(1), {
        options: ["-e", "1s", "--early-hosts", "1", "--early-fraction", "0.1"],
      });
      await harness.checkpoint("missed");
      await harness.start(2);
      await harness.waitForImage(PATH, V2);
      await harness.waitForImage("/site/new", UNUSUAL_NAMES_TREE);
    },
    plant,
  };
}

/** Builds a row in which two isolated servers accept different images for the same path, and are then connected. */
function conflictRow(
  id: string,
  title: string,
  older: number,
  append: boolean,
  plant: InteropRow["plant"],
): InteropRow {
  return {
    id,
    title,
    cluster: "so",
    async run(harness) {
      harness.isolateServers();
      if (append) harness.setupAll((setup) => (setup.directories = { site: { appendOnly: true } }));
      await harness.startAll();
      const newer = 3 - older;
      await harness.upload("append", V1, PATH, harness.hosts(older));
      await harness.upload("append", V2, PATH, harness.hosts(newer));
      await harness.checkpoint("apart");
      await connectServers(harness);
      const [onOlder, onNewer]: readonly [FixtureTree, FixtureTree] = append ? [V1, V2] : [V2, V2];
      await harness.upload("append", UNUSUAL_NAMES_TREE, "/site/after", harness.hosts(1));
      await harness.waitForImage("/site/after", UNUSUAL_NAMES_TREE);
      await harness.waitForImage(PATH, onOlder, [older]);
      await harness.waitForImage(PATH, onNewer, [newer]);
    },
    plant,
  };
}

async function connectServers(harness: InteropHarness): Promise<void> {
  for (const node of harness.all) {
    await harness.stop(node);
    harness.setup(node).peers = harness.all;
  }
  for (const node of harness.all) await harness.start(node);
}

/** Returns a fault that uploads a newer image to one server during the isolation, which changes the winner. */
function uploadNewerImage(node: number): InteropRow["plant"] {
  return {
    at: "apart",
    what: `server ${node} gets an unexpected newer image`,
    act: (harness) => harness.upload("replace", sampleSite("overtaken"), PATH, harness.hosts(node)),
    expectedError: /has different content/,
  };
}

export const CATCH_UP_ROWS: readonly InteropRow[] = [
  lateJoinRow(
    "join-server",
    "a new --server catches up from two --other-server peers",
    "oos",
    [1, 2],
    3,
    flipFileBit("joined", 3, "/site/v4", "/data/own"),
  ),
  lateJoinRow(
    "join-other",
    "a new --other-server catches up from two --server peers",
    "sso",
    [1, 2],
    3,
    deleteStateFile("joined", 3, "/site/v2"),
  ),
  lateJoinRow(
    "join-mixed",
    "a new server catches up from one peer of each implementation",
    "sos",
    [1, 2],
    3,
    removeImageFile("joined", 3, "/site/v0", "/run"),
  ),
  {
    id: "join-unlisted",
    title: "a server catches up from a peer that does not list it",
    cluster: "so",
    needs: requiresOfServers("responses to unlisted servers"),
    async run(harness) {
      harness.setup(1).peers = [];
      await harness.startAll([1]);
      await harness.upload("append", V1, PATH, harness.hosts(1));
      await harness.checkpoint("before the join");
      await harness.start(2);
      await harness.waitForImage(PATH, V1);
    },
    plant: {
      at: "before the join",
      what: "the new server lists no peers",
      act: (harness) => void (harness.setup(2).peers = []),
      expectedError: /server 2 has/,
    },
  },
  restartRow(
    "restart-other-killed",
    "--other-server catches up after it was killed",
    "so",
    "SIGKILL",
    killServer("missed", 1),
  ),
  restartRow(
    "restart-server-killed",
    "--server catches up after it was killed",
    "os",
    "SIGKILL",
    killServer("missed", 1),
  ),
  restartRow(
    "restart-other-stopped",
    "--other-server catches up after a clean shutdown",
    "so",
    "SIGTERM",
    killServer("missed", 1),
  ),
  restartRow(
    "restart-server-stopped",
    "--server catches up after a clean shutdown",
    "os",
    "SIGTERM",
    killServer("missed", 1),
  ),
  conflictRow(
    "conflict-newer-at-other",
    "the newer of two conflicting images wins when --other-server has it",
    1,
    false,
    uploadNewerImage(1),
  ),
  conflictRow(
    "conflict-newer-at-server",
    "the newer of two conflicting images wins when --server has it",
    2,
    false,
    uploadNewerImage(2),
  ),
  conflictRow(
    "conflict-append-only",
    "each server keeps its own conflicting image in an append-only directory",
    1,
    true,
    misconfigure(
      "the directory is not append-only",
      (harness) => harness.setupAll((setup) => (setup.directories = { site: {} })),
      /has different content/,
    ),
  ),
  {
    id: "conflict-equal-times",
    title: "both servers choose the same winner for equal timestamps",
    cluster: "so",
    needs: requiresOfServers("a tie-break for equal timestamps"),
    async run(harness) {
      harness.isolateServers();
      await harness.startAll();
      const timestamp = Date.now();
      const [greater, smaller] = imageOf(V1).id > imageOf(V2).id ? [V1, V2] : [V2, V1];
      for (const [node, content] of [
        [1, greater],
        [2, smaller],
      ] as const) {
        const client = await RawClient.connect(harness, node);
        const at = harness.faultInjected && node === 2 ? timestamp + 1 : timestamp;
        await client.append({ path: PATH, content, timestamp: at });
        await harness.waitForImage(PATH, content, [node]);
        client.close();
        await harness.checkpoint("first of two");
      }
      await connectServers(harness);
      await harness.waitForImage(PATH, greater);
    },
    plant: faultHandledByRow("first of two", "the second is a millisecond newer", /has different content/),
  },
  {
    id: "killed-in-download-other",
    title: "--other-server completes a download after it was killed midway",
    cluster: "so",
    run: (harness) => killServerInDownload(harness, 2),
    plant: killServer("restarted", 1),
  },
  {
    id: "killed-in-download-server",
    title: "--server completes a download after it was killed midway",
    cluster: "so",
    run: (harness) => killServerInDownload(harness, 1),
    plant: killServer("restarted", 2),
  },
  {
    id: "killed-client-when-safe",
    title: "all servers finish when the client is killed after `safe to disconnect`",
    cluster: "sos",
    needs: [
      ...requiresOfClient("`safe to disconnect`"),
      ...requiresOfServers("reports of block availability"),
    ],
    run: killClientWhenSafe,
    plant: misconfigure(
      "server 3 has a different key",
      (harness) => (harness.setup(3).masterKeys = [harness.unknownKey]),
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
async function killServerInDownload(harness: InteropHarness, victim: number): Promise<void> {
  await harness.startAll();
  const [given, held] = [seededBytes("given", 2_000_000), seededBytes("held", 100_000)];
  const content = tree({ "/given": given, "/held": held });
  imageOf(content); // Hash in advance, because a server closes an idle connection.
  const both = await Promise.all(harness.all.map((node) => RawClient.connect(harness, node)));
  const areOurs = !harness.isForeign("server") && !harness.isForeign("other-server");
  for (const client of both) {
    client.holdBlocks((file) => file === "/held" || !areOurs);
    await client.append({ path: PATH, content, timestamp: 1_700_000_000_000 });
  }
  const root = harness.rootOf(victim);
  const isWritten = (file: string): boolean => existsSync(file) && readFileSync(file).equals(given);
  await harness.until("both download", () => {
    if (!areOurs) return both.every((client) => client.count("GetBlock") > 0) ? null : "not yet";
    return readdirSync(root).some((stage) => isWritten(`${root}/${stage}/given`)) ? null : "not yet";
  });
  await harness.stop(victim);
  expectTrue("a partial image is not visible", !existsSync(harness.imageDirectoryOf(victim, PATH)));
  const served = async (): Promise<number> => (areOurs ? harness.bytesOf(3 - victim, "served") : 0);
  const before = await served();
  await harness.start(victim);
  await harness.checkpoint("restarted");
  for (const client of both) client.releaseBlocks();
  await harness.waitForImage(PATH, content);
  const refetched = (await served()) - before - held.length;
  expectTrue(`server ${victim} fetches ${refetched} bytes again`, refetched <= given.length * 0.05);
}

async function killClientWhenSafe(harness: InteropHarness): Promise<void> {
  await harness.startAll();
  const content = tree({ "/data": seededBytes("safe", 4_000_000) });
  const running = harness.client(
    "sync",
    ["--replace", `${harness.source(content)}:${PATH}`],
    harness.hosts(1),
  );
  await until(
    "it is safe to disconnect",
    () => running.log().includes("safe to disconnect") || running.end() !== null,
    60_000,
  );
  await running.stop("SIGKILL");
  expectTrue(
    `the client printed "safe to disconnect": ${running.log()}`,
    running.log().includes("safe to disconnect"),
  );
  await harness.waitForImage(PATH, content);
}
