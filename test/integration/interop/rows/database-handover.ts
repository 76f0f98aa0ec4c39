/** Interop rows in which one implementation takes over the database of the other, or starts with a damaged database. */
import { existsSync, mkdirSync, readdirSync, rmSync, statSync, writeFileSync } from "node:fs";
import { dirname } from "node:path";
import { readState, uploadRecordFile, stateFile } from "../fixtures/database-files.ts";
import { flipFileBit, removeImageFile, deleteStateFile } from "../harness/faults.ts";
import { RawClient } from "../harness/raw-client.ts";
import type { InteropParticipant, InteropRole } from "../harness/roles.ts";
import type { InteropRow } from "../harness/row.ts";
import type { InteropHarness } from "../harness/interop-harness.ts";
import { LARGE_TREE, UNUSUAL_NAMES_TREE, sampleSite } from "../fixtures/sample-trees.ts";
import { expectTrue, expectSameJson } from "../harness/assertions.ts";

const PATH = "/site/current";
const [V1, V2, V3] = [sampleSite("one"), sampleSite("two"), sampleSite("three")];

async function restartAs(harness: InteropHarness, node: number, role: InteropParticipant): Promise<void> {
  await harness.stop(node, "SIGTERM");
  harness.setup(node).role = role;
  await harness.start(node);
}

async function baseHash(harness: InteropHarness, node: number): Promise<string> {
  const page = (await harness.page(node, "/base-dirs/")) as Record<string, { hash?: string }>;
  return page["/site"]?.hash ?? "none";
}

const inode = (harness: InteropHarness, node: number): number =>
  statSync(`${harness.imageDirectoryOf(node, PATH)}/data/same`).ino;

/**
 * Builds a row in which each role takes over the same database in turn. Each must find the data intact, including the
 * previous role's writes.
 */
function handoverRow(
  id: string,
  title: string,
  roles: readonly [InteropRole, ...InteropRole[]],
  plant: InteropRow["plant"],
): InteropRow {
  return {
    id,
    title,
    cluster: roles[0] === "server" ? "s" : "o",
    async run(harness) {
      await harness.startAll();
      await harness.upload("append", V1, PATH, harness.hosts(1));
      await harness.upload("append", UNUSUAL_NAMES_TREE, "/site/odd", harness.hosts(1));
      await harness.waitForImage(PATH, V1);
      await harness.waitForImage("/site/odd", UNUSUAL_NAMES_TREE);
      const first = inode(harness, 1);
      for (const [step, role] of roles.slice(1).entries()) {
        const hash = await baseHash(harness, 1);
        await harness.checkpoint("handed over");
        await restartAs(harness, 1, role);
        await harness.until("the next server has the same listing", async () => {
          const found = await baseHash(harness, 1);
          return found === hash ? null : `the hash of /site is ${found}, not ${hash}`;
        });
        await harness.waitForImage(PATH, V1);
        await harness.waitForImage("/site/odd", UNUSUAL_NAMES_TREE);
        expectSameJson("the inode of an unchanged file", inode(harness, 1), first);
        const path = `/site/turn-${step}`;
        await harness.upload("append", V2, path, harness.hosts(1));
        await harness.waitForImage(path, V2);
        const linked = statSync(`${harness.imageDirectoryOf(1, path)}/data/same`).ino;
        expectSameJson("the new server hard-links the files of the previous one", linked, first);
      }
      await harness.upload("replace", V3, PATH, harness.hosts(1));
      await harness.waitForImage(PATH, V3);
    },
    plant,
  };
}

/**
 * Builds a row in which one implementation starts a download and the other resumes or discards it. The upload is then
 * repeated.
 */
function interruptedDownloadRow(id: string, title: string, from: InteropRole, to: InteropRole): InteropRow {
  return {
    id,
    title,
    cluster: from === "server" ? "s" : "o",
    async run(harness) {
      await harness.startAll();
      await RawClient.startStalledAppend(harness, 1, { path: PATH, content: V1 });
      expectTrue("the download is in the database", existsSync(uploadRecordFile(harness.dbOf(1), PATH)));
      await harness.stop(1);
      harness.setup(1).role = to;
      await harness.start(1);
      await harness.checkpoint("handed over");
      await harness.upload("append", V1, PATH, harness.hosts(1), { options: ["-t", "20s"] });
      await harness.waitForImage(PATH, V1);
      await harness.checkpoint("again");
      await harness.waitForImage(PATH, V1);
    },
    plant: removeImageFile("again", 1, PATH, "/data/own"),
  };
}

/** Returns a fault that deletes a state file, so that the next server is missing an image that the previous one had. */
function loseStateFile(at: string, path: string): InteropRow["plant"] {
  return {
    ...deleteStateFile(at, 1, path),
    expectedError: /the next server has the same listing: the hash of \/site is/,
  };
}

export const DATABASE_ROWS: readonly InteropRow[] = [
  handoverRow(
    "handed-to-other",
    "--other-server takes over a database from --server",
    ["server", "other-server"],
    loseStateFile("handed over", "/site/odd"),
  ),
  handoverRow(
    "handed-to-server",
    "--server takes over a database from --other-server",
    ["other-server", "server"],
    loseStateFile("handed over", PATH),
  ),
  handoverRow(
    "handed-and-back",
    "a database survives a switch to --other-server and back",
    ["server", "other-server", "server"],
    {
      ...flipFileBit("handed over", 1, "/site/odd", "/ab"),
      what: "a byte of a file changes while the database is handed over",
    },
  ),
  interruptedDownloadRow(
    "handed-half-done-to-other",
    "--other-server completes an upload that was interrupted on --server",
    "server",
    "other-server",
  ),
  interruptedDownloadRow(
    "handed-half-done-to-server",
    "--server completes an upload that was interrupted on --other-server",
    "other-server",
    "server",
  ),
  {
    id: "database-broken-state",
    title: "a corrupted state file is moved aside without affecting other images, and a replace repairs it",
    cluster: "so",
    async run(harness) {
      await harness.startAll();
      await harness.upload("append", V1, PATH, harness.hosts(1));
      await harness.upload("append", UNUSUAL_NAMES_TREE, "/site/odd", harness.hosts(1));
      await harness.waitForImage("/site/odd", UNUSUAL_NAMES_TREE);
      await harness.waitForImage(PATH, V1);
      for (const node of harness.all) {
        await harness.stop(node);
        writeFileSync(stateFile(harness.dbOf(node), PATH), "no state");
        await harness.start(node);
        await harness.waitForImage("/site/odd", UNUSUAL_NAMES_TREE, [node]);
        await harness.until("the state file is moved aside", () => {
          const names = readdirSync(dirname(stateFile(harness.dbOf(node), PATH)));
          return names.some((name) => name.startsWith(".current.state.backup")) ? null : names.join(" ");
        });
      }
      await harness.checkpoint("aside");
      await harness.upload("replace", V2, PATH, harness.hosts(1));
      await harness.waitForImage(PATH, V2);
      await harness.waitForImage("/site/odd", UNUSUAL_NAMES_TREE);
    },
    plant: deleteStateFile("aside", 2, "/site/odd"),
  },
  {
    id: "database-image-gone",
    title: "both implementations restore a deleted image directory at startup",
    cluster: "so",
    async run(harness) {
      await harness.startWithImage(PATH, V1);
      for (const node of harness.all) {
        await harness.stop(node);
        rmSync(harness.imageDirectoryOf(node, PATH), { recursive: true });
        await harness.checkpoint("gone");
        await harness.start(node);
        await harness.waitForImage(PATH, V1, [node]);
      }
    },
    plant: {
      at: "gone",
      what: "the peer is stopped as well",
      act: (harness) => harness.stop(2),
      expectedError: /server 1 has .*ENOENT/,
    },
  },
  {
    id: "database-foreign-tree",
    title: "a manually created directory is left alone until an upload replaces it",
    cluster: "so",
    async run(harness) {
      await harness.startAll();
      for (const node of harness.all) {
        mkdirSync(harness.imageDirectoryOf(node, "/site/mine"));
        writeFileSync(`${harness.imageDirectoryOf(node, "/site/mine")}/note`, "mine");
        mkdirSync(harness.imageDirectoryOf(node, PATH));
        writeFileSync(`${harness.imageDirectoryOf(node, PATH)}/note`, "mine too");
      }
      await harness.checkpoint("there");
      await harness.upload("replace", V1, PATH, harness.hosts(1));
      await harness.waitForImage(PATH, V1);
      for (const node of harness.all) {
        await harness.stop(node);
        await harness.start(node);
        expectTrue(
          `the manually created directory is still on server ${node}`,
          existsSync(`${harness.imageDirectoryOf(node, "/site/mine")}/note`),
        );
        expectSameJson("its state", readState(stateFile(harness.dbOf(node), "/site/mine")), null);
      }
    },
    plant: {
      ...removeImageFile("there", 2, "/site", "/mine"),
      expectedError: /the manually created directory is still on server 2/,
    },
  },
  {
    id: "database-large-again",
    title: "both implementations reuse the files of a large image after a restart",
    cluster: "so",
    async run(harness) {
      await harness.startWithImage("/site/large", LARGE_TREE);
      const number = (node: number, path: string) =>
        statSync(`${harness.imageDirectoryOf(node, path)}/one`).ino;
      for (const node of harness.all) await restartAs(harness, node, harness.setup(node).role);
      await harness.checkpoint("restarted");
      const before = harness.all.map((node) => number(node, "/site/large"));
      await harness.upload("append", LARGE_TREE, "/site/again", harness.hosts(2));
      await harness.waitForImage("/site/again", LARGE_TREE);
      expectSameJson(
        "its inodes",
        harness.all.map((node) => number(node, "/site/again")),
        before,
      );
    },
    plant: { ...flipFileBit("restarted", 2, "/site/large", "/one"), expectedError: /its inodes/ },
  },
];
