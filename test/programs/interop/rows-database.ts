/** Interop rows in which one implementation takes over the database of the other, or starts with a damaged database. */
import { existsSync, mkdirSync, readdirSync, rmSync, statSync, writeFileSync } from "node:fs";
import { dirname } from "node:path";
import { readState, runningFile, stateFile } from "./disk.ts";
import { flipped, removed, stateGone } from "./faults.ts";
import { RawClient } from "./raw-client.ts";
import type { Program, Role } from "./role.ts";
import type { Row } from "./row.ts";
import type { Scene } from "./scene.ts";
import { LARGE, ODD, site } from "./trees.ts";
import { holds, same } from "./wrong.ts";

const PATH = "/site/current";
const [V1, V2, V3] = [site("one"), site("two"), site("three")];

async function become(scene: Scene, node: number, role: Program): Promise<void> {
  await scene.stop(node, "SIGTERM");
  scene.setup(node).role = role;
  await scene.start(node);
}

async function baseHash(scene: Scene, node: number): Promise<string> {
  const page = (await scene.page(node, "/base-dirs/")) as Record<string, { hash?: string }>;
  return page["/site"]?.hash ?? "none";
}

const inode = (scene: Scene, node: number): number => statSync(`${scene.imageDirectoryOf(node, PATH)}/data/same`).ino;

/**
 * Builds a row in which each role takes over the same database in turn. Each must find the data intact, including the
 * previous role's writes.
 */
function handed(id: string, title: string, roles: readonly [Role, ...Role[]], plant: Row["plant"]): Row {
  return {
    id,
    title,
    cluster: roles[0] === "server" ? "s" : "o",
    async run(scene) {
      await scene.startAll();
      await scene.upload("append", V1, PATH, scene.hosts(1));
      await scene.upload("append", ODD, "/site/odd", scene.hosts(1));
      await scene.waitForImage(PATH, V1);
      await scene.waitForImage("/site/odd", ODD);
      const first = inode(scene, 1);
      for (const [turn, role] of roles.slice(1).entries()) {
        const hash = await baseHash(scene, 1);
        await scene.checkpoint("handed over");
        await become(scene, 1, role);
        await scene.until("the next has the same listing", async () => {
          const found = await baseHash(scene, 1);
          return found === hash ? null : `the hash of /site is ${found}, not ${hash}`;
        });
        await scene.waitForImage(PATH, V1);
        await scene.waitForImage("/site/odd", ODD);
        same("the inode of a file that nobody replaced", inode(scene, 1), first);
        const path = `/site/turn-${turn}`;
        await scene.upload("append", V2, path, scene.hosts(1));
        await scene.waitForImage(path, V2);
        const linked = statSync(`${scene.imageDirectoryOf(1, path)}/data/same`).ino;
        same("the new server hard-links the files of the previous one", linked, first);
      }
      await scene.upload("replace", V3, PATH, scene.hosts(1));
      await scene.waitForImage(PATH, V3);
    },
    plant,
  };
}

/**
 * Builds a row in which one implementation starts a download and the other resumes or discards it. The upload is then
 * repeated.
 */
function halfDone(id: string, title: string, from: Role, to: Role): Row {
  return {
    id,
    title,
    cluster: from === "server" ? "s" : "o",
    async run(scene) {
      await scene.startAll();
      await RawClient.startStalledAppend(scene, 1, { path: PATH, content: V1 });
      holds("the download is in the database", existsSync(runningFile(scene.dbOf(1), PATH)));
      await scene.stop(1);
      scene.setup(1).role = to;
      await scene.start(1);
      await scene.checkpoint("handed over");
      await scene.upload("append", V1, PATH, scene.hosts(1), { options: ["-t", "20s"] });
      await scene.waitForImage(PATH, V1);
      await scene.checkpoint("again");
      await scene.waitForImage(PATH, V1);
    },
    plant: removed("again", 1, PATH, "/data/own"),
  };
}

/** Returns a fault that deletes a state file, so that the next server is missing an image that the previous one had. */
function lost(at: string, path: string): Row["plant"] {
  return { ...stateGone(at, 1, path), expectedError: /the next has the same listing: the hash of \/site is/ };
}

export const DATABASES: readonly Row[] = [
  handed(
    "handed-to-other",
    "--other-server takes over a database from --server",
    ["server", "other-server"],
    lost("handed over", "/site/odd"),
  ),
  handed(
    "handed-to-server",
    "--server takes over a database from --other-server",
    ["other-server", "server"],
    lost("handed over", PATH),
  ),
  handed(
    "handed-and-back",
    "a database survives a switch to --other-server and back",
    ["server", "other-server", "server"],
    {
      ...flipped("handed over", 1, "/site/odd", "/ab"),
      what: "a byte of a file changes while the database is handed over",
    },
  ),
  halfDone(
    "handed-half-done-to-other",
    "--other-server completes an upload that was interrupted on --server",
    "server",
    "other-server",
  ),
  halfDone(
    "handed-half-done-to-server",
    "--server completes an upload that was interrupted on --other-server",
    "other-server",
    "server",
  ),
  {
    id: "database-broken-state",
    title: "a corrupted state file is moved aside without affecting other images, and a replace repairs it",
    cluster: "so",
    async run(scene) {
      await scene.startAll();
      await scene.upload("append", V1, PATH, scene.hosts(1));
      await scene.upload("append", ODD, "/site/odd", scene.hosts(1));
      await scene.waitForImage("/site/odd", ODD);
      await scene.waitForImage(PATH, V1);
      for (const node of scene.all) {
        await scene.stop(node);
        writeFileSync(stateFile(scene.dbOf(node), PATH), "no state");
        await scene.start(node);
        await scene.waitForImage("/site/odd", ODD, [node]);
        await scene.until("the state is put aside", () => {
          const names = readdirSync(dirname(stateFile(scene.dbOf(node), PATH)));
          return names.some((name) => name.startsWith(".current.state.backup")) ? null : names.join(" ");
        });
      }
      await scene.checkpoint("aside");
      await scene.upload("replace", V2, PATH, scene.hosts(1));
      await scene.waitForImage(PATH, V2);
      await scene.waitForImage("/site/odd", ODD);
    },
    plant: stateGone("aside", 2, "/site/odd"),
  },
  {
    id: "database-image-gone",
    title: "both implementations restore a deleted image directory at startup",
    cluster: "so",
    async run(scene) {
      await scene.startWithImage(PATH, V1);
      for (const node of scene.all) {
        await scene.stop(node);
        rmSync(scene.imageDirectoryOf(node, PATH), { recursive: true });
        await scene.checkpoint("gone");
        await scene.start(node);
        await scene.waitForImage(PATH, V1, [node]);
      }
    },
    plant: {
      at: "gone",
      what: "the peer is stopped as well",
      act: (scene) => scene.stop(2),
      expectedError: /server 1 has .*ENOENT/,
    },
  },
  {
    id: "database-foreign-tree",
    title: "a manually created directory is left alone until an upload replaces it",
    cluster: "so",
    async run(scene) {
      await scene.startAll();
      for (const node of scene.all) {
        mkdirSync(scene.imageDirectoryOf(node, "/site/mine"));
        writeFileSync(`${scene.imageDirectoryOf(node, "/site/mine")}/note`, "mine");
        mkdirSync(scene.imageDirectoryOf(node, PATH));
        writeFileSync(`${scene.imageDirectoryOf(node, PATH)}/note`, "mine too");
      }
      await scene.checkpoint("there");
      await scene.upload("replace", V1, PATH, scene.hosts(1));
      await scene.waitForImage(PATH, V1);
      for (const node of scene.all) {
        await scene.stop(node);
        await scene.start(node);
        holds(
          `the manually created directory is still on server ${node}`,
          existsSync(`${scene.imageDirectoryOf(node, "/site/mine")}/note`),
        );
        same("its state", readState(stateFile(scene.dbOf(node), "/site/mine")), null);
      }
    },
    plant: {
      ...removed("there", 2, "/site", "/mine"),
      expectedError: /the manually created directory is still on server 2/,
    },
  },
  {
    id: "database-large-again",
    title: "both implementations reuse the files of a large image after a restart",
    cluster: "so",
    async run(scene) {
      await scene.startWithImage("/site/large", LARGE);
      const number = (node: number, path: string) => statSync(`${scene.imageDirectoryOf(node, path)}/one`).ino;
      for (const node of scene.all) await become(scene, node, scene.setup(node).role);
      await scene.checkpoint("restarted");
      const before = scene.all.map((node) => number(node, "/site/large"));
      await scene.upload("append", LARGE, "/site/again", scene.hosts(2));
      await scene.waitForImage("/site/again", LARGE);
      same(
        "its inodes",
        scene.all.map((node) => number(node, "/site/again")),
        before,
      );
    },
    plant: { ...flipped("restarted", 2, "/site/large", "/one"), expectedError: /its inodes/ },
  },
];
