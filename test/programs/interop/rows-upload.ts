/**
 * Interop rows for each upload mode through either implementation, with a check of the result on every server's disk.
 */
import { statSync } from "node:fs";
import { readState, stateFile } from "./disk.ts";
import {
  added,
  flipped,
  indexCut,
  modeLost,
  removed,
  signatureBroken,
  stateGone,
  touched,
} from "./faults.ts";
import { imageOf } from "./image.ts";
import type { Row } from "./row.ts";
import type { Scene } from "./scene.ts";
import { LARGE, MANY, ODD, site, SIZES } from "./trees.ts";
import type { Tree } from "./tree.ts";
import { holds, same } from "./wrong.ts";

const V1 = site("one");
const V2 = site("two");
const PATH = "/site/current";

/** Builds a row that uploads to one server and expects the image to be replicated to the others. */
function spread(
  id: string,
  title: string,
  cluster: string,
  entry: number,
  content: Tree,
  plant: Row["plant"],
): Row {
  return {
    id,
    title,
    cluster,
    async run(scene) {
      await scene.startWithImage(PATH, content, entry);
      await scene.checkpoint("spread");
      await scene.waitForImage(PATH, content);
    },
    plant,
  };
}

function replaced(id: string, title: string, first: number, second: number, plant: Row["plant"]): Row {
  return {
    id,
    title,
    cluster: "so",
    async run(scene) {
      await scene.startWithImage(PATH, V1, first);
      await scene.upload("replace", V2, PATH, scene.hosts(second));
      await scene.waitForImage(PATH, V2);
      await scene.checkpoint("replaced");
      await scene.waitForImage(PATH, V2);
    },
    plant,
  };
}

const conditional = (id: string, title: string, entry: number, plant: Row["plant"], good: boolean): Row => ({
  id,
  title,
  cluster: "so",
  async run(scene) {
    await scene.startWithImage(PATH, V1);
    const old = good ? imageOf(V1).id : imageOf(V2).id;
    const ended = await scene.sync("replace", V2, `${PATH}:${old}`, scene.hosts(entry), {
      options: ["-t", "6s"],
    });
    scene.expectStatus(ended, good ? 0 : 3);
    await scene.checkpoint("ended");
    await scene.waitForImage(PATH, good ? V2 : V1);
  },
  plant,
});

export const UPLOADS: readonly Row[] = [
  spread(
    "append-to-server",
    "an append to --server is replicated to --other-server",
    "so",
    1,
    V1,
    flipped("spread", 2, PATH, "/data/own"),
  ),
  spread(
    "append-to-other",
    "an append to --other-server is replicated to --server",
    "so",
    2,
    V1,
    touched("spread", 1, PATH, "/data/own"),
  ),
  spread(
    "append-odd-names",
    "unusual names, symlinks, empty directories and executables survive an append to --server",
    "so",
    1,
    ODD,
    modeLost("spread", 2, PATH, "/bin/tool"),
  ),
  spread(
    "append-odd-names-to-other",
    "unusual names, symlinks, empty directories and executables survive an append to --other-server",
    "so",
    2,
    ODD,
    removed("spread", 1, PATH, "/empty-too/inside"),
  ),
  spread(
    "append-sizes",
    "empty files and file sizes around block boundaries are replicated",
    "so",
    1,
    SIZES,
    removed("spread", 2, PATH, "/of-0"),
  ),
  spread(
    "append-many-files",
    "an image with two thousand files is replicated",
    "os",
    1,
    MANY,
    indexCut("spread", 2, PATH),
  ),
  spread(
    "append-large",
    "an image that fills every slice of the progress mask is replicated from --server",
    "so",
    1,
    LARGE,
    flipped("spread", 2, PATH, "/two"),
  ),
  spread(
    "append-large-to-other",
    "an image that fills every slice of the progress mask is replicated from --other-server",
    "so",
    2,
    LARGE,
    flipped("spread", 1, PATH, "/one"),
  ),
  spread(
    "spread-to-five",
    "an upload to one entry point reaches five servers of both implementations",
    "sosos",
    2,
    V1,
    stateGone("spread", 5, PATH),
  ),
  replaced(
    "replace-to-server",
    "a replace through --server reaches both servers",
    2,
    1,
    signatureBroken("replaced", 2, PATH),
  ),
  replaced(
    "replace-to-other",
    "a replace through --other-server reaches both servers",
    1,
    2,
    added("replaced", 1, PATH),
  ),
  conditional(
    "replace-if-server",
    "a conditional replace through --server succeeds when its condition holds",
    1,
    flipped("ended", 2, PATH, "/run"),
    true,
  ),
  conditional(
    "replace-if-other",
    "a conditional replace through --other-server succeeds when its condition holds",
    2,
    flipped("ended", 1, PATH, "/run"),
    true,
  ),
  conditional(
    "replace-unless-server",
    "a conditional replace through --server changes nothing when its condition fails",
    1,
    flipped("ended", 1, PATH, "/index.html"),
    false,
  ),
  conditional(
    "replace-unless-other",
    "a conditional replace through --other-server changes nothing when its condition fails",
    2,
    flipped("ended", 2, PATH, "/index.html"),
    false,
  ),
  {
    id: "append-again",
    title: "appending the same image again adds the newer signature to its state",
    cluster: "so",
    async run(scene) {
      await scene.startWithImage(PATH, V1);
      const newest = () =>
        Math.max(
          0,
          ...(readState(stateFile(scene.dbOf(2), PATH))?.signatures ?? []).map(({ timestamp }) => timestamp),
        );
      const before = newest();
      await scene.checkpoint("there");
      scene.expectStatus(await scene.sync("append", V1, PATH, scene.hosts(2), { options: ["-t", "10s"] }), 0);
      await scene.until("server 2 has the newer signature", () =>
        newest() > before ? null : `its newest is still of ${before}`,
      );
      await scene.waitForImage(PATH, V1);
    },
    plant: {
      at: "there",
      what: "the server no longer accepts the key",
      act(scene) {
        scene.setup(2).masterKeys = [scene.unknownKey];
        scene.writeConfig(2);
      },
      expectedError: /the client ended with 3/,
    },
  },
  {
    id: "append-weak-new",
    title: "a weak append creates a path that does not exist",
    cluster: "os",
    async run(scene) {
      await scene.startAll();
      await scene.upload("append-weak", V1, PATH, scene.hosts(1));
      await scene.checkpoint("sent");
      await scene.waitForImage(PATH, V1);
    },
    plant: removed("sent", 1, PATH, "/data/own"),
  },
  {
    id: "append-weak-conflict",
    title: "a weak append over a different image succeeds and changes nothing",
    cluster: "so",
    async run(scene) {
      await scene.startWithImage(PATH, V1);
      await scene.checkpoint("there");
      for (const node of scene.all) await scene.upload("append-weak", V2, PATH, scene.hosts(node));
      await scene.waitForImage(PATH, V1);
    },
    plant: {
      at: "there",
      what: "another client replaces it meanwhile",
      act: (scene) => scene.upload("replace", V2, PATH, scene.hosts(1)),
      expectedError: /has other bytes|is not in the tree/,
    },
  },
  {
    id: "hard-links-replace",
    title: "unchanged files keep their inodes across a replace on both implementations",
    cluster: "so",
    async run(scene) {
      await scene.startWithImage(PATH, V1);
      await scene.checkpoint("there");
      await keepsInode(scene, "replace", PATH);
    },
    plant: { ...flipped("there", 2, PATH, "/data/same"), expectedError: /inodes of unchanged files/ },
  },
  {
    id: "hard-links-append",
    title: "an append hard-links files shared with a sibling image on both implementations",
    cluster: "so",
    async run(scene) {
      await scene.startWithImage(PATH, V1);
      await scene.checkpoint("there");
      await keepsInode(scene, "append", "/site/next");
    },
    plant: { ...flipped("there", 1, PATH, "/data/same"), expectedError: /inodes of unchanged files/ },
  },
];

async function keepsInode(scene: Scene, mode: "append" | "replace", path: string): Promise<void> {
  const inode = (node: number, where: string) => statSync(`${scene.imageDirectoryOf(node, where)}/data/same`).ino;
  const before = scene.all.map((node) => inode(node, PATH));
  await scene.upload(mode, V2, path, scene.hosts(1));
  await scene.waitForImage(path, V2);
  same(
    "inodes of unchanged files",
    scene.all.map((node) => inode(node, path)),
    before,
  );
  for (const node of scene.all)
    holds(
      `/index.html of server ${node} is new`,
      statSync(`${scene.imageDirectoryOf(node, path)}/index.html`).size > 0,
    );
}
