/**
 * Interop rows for each upload mode through either implementation, with a check of the result on every server's disk.
 */
import { statSync } from "node:fs";
import { readState, stateFile } from "../fixtures/database-files.ts";
import {
  addStrayFile,
  flipFileBit,
  corruptIndex,
  clearExecBit,
  removeImageFile,
  corruptSignature,
  deleteStateFile,
  touchFile,
} from "../harness/faults.ts";
import { imageOf } from "../fixtures/reference-index.ts";
import type { InteropRow } from "../harness/row.ts";
import type { InteropHarness } from "../harness/interop-harness.ts";
import {
  LARGE_TREE,
  MANY_FILES_TREE,
  UNUSUAL_NAMES_TREE,
  sampleSite,
  BOUNDARY_SIZES_TREE,
} from "../fixtures/sample-trees.ts";
import type { FixtureTree } from "../fixtures/file-tree.ts";
import { expectTrue, expectSameJson } from "../harness/assertions.ts";

const V1 = sampleSite("one");
const V2 = sampleSite("two");
const PATH = "/site/current";

/** Builds a row that uploads to one server and expects the image to be replicated to the others. */
function replicationRow(
  id: string,
  title: string,
  cluster: string,
  entry: number,
  content: FixtureTree,
  plant: InteropRow["plant"],
): InteropRow {
  return {
    id,
    title,
    cluster,
    async run(harness) {
      await harness.startWithImage(PATH, content, entry);
      await harness.checkpoint("spread");
      await harness.waitForImage(PATH, content);
    },
    plant,
  };
}

function replaceRow(
  id: string,
  title: string,
  first: number,
  second: number,
  plant: InteropRow["plant"],
): InteropRow {
  return {
    id,
    title,
    cluster: "so",
    async run(harness) {
      await harness.startWithImage(PATH, V1, first);
      await harness.upload("replace", V2, PATH, harness.hosts(second));
      await harness.waitForImage(PATH, V2);
      await harness.checkpoint("replaced");
      await harness.waitForImage(PATH, V2);
    },
    plant,
  };
}

const conditionalReplaceRow = (
  id: string,
  title: string,
  entry: number,
  plant: InteropRow["plant"],
  conditionHolds: boolean,
): InteropRow => ({
  id,
  title,
  cluster: "so",
  async run(harness) {
    await harness.startWithImage(PATH, V1);
    const old = conditionHolds ? imageOf(V1).id : imageOf(V2).id;
    const ended = await harness.sync("replace", V2, `${PATH}:${old}`, harness.hosts(entry), {
      options: ["-t", "6s"],
    });
    harness.expectStatus(ended, conditionHolds ? 0 : 3);
    await harness.checkpoint("ended");
    await harness.waitForImage(PATH, conditionHolds ? V2 : V1);
  },
  plant,
});

export const UPLOAD_MODE_ROWS: readonly InteropRow[] = [
  replicationRow(
    "append-to-server",
    "an append to --server is replicated to --other-server",
    "so",
    1,
    V1,
    flipFileBit("spread", 2, PATH, "/data/own"),
  ),
  replicationRow(
    "append-to-other",
    "an append to --other-server is replicated to --server",
    "so",
    2,
    V1,
    touchFile("spread", 1, PATH, "/data/own"),
  ),
  replicationRow(
    "append-odd-names",
    "unusual names, symlinks, empty directories and executables survive an append to --server",
    "so",
    1,
    UNUSUAL_NAMES_TREE,
    clearExecBit("spread", 2, PATH, "/bin/tool"),
  ),
  replicationRow(
    "append-odd-names-to-other",
    "unusual names, symlinks, empty directories and executables survive an append to --other-server",
    "so",
    2,
    UNUSUAL_NAMES_TREE,
    removeImageFile("spread", 1, PATH, "/empty-too/inside"),
  ),
  replicationRow(
    "append-sizes",
    "empty files and file sizes around block boundaries are replicated",
    "so",
    1,
    BOUNDARY_SIZES_TREE,
    removeImageFile("spread", 2, PATH, "/of-0"),
  ),
  replicationRow(
    "append-many-files",
    "an image with two thousand files is replicated",
    "os",
    1,
    MANY_FILES_TREE,
    corruptIndex("spread", 2, PATH),
  ),
  replicationRow(
    "append-large",
    "an image that fills every slice of the progress mask is replicated from --server",
    "so",
    1,
    LARGE_TREE,
    flipFileBit("spread", 2, PATH, "/two"),
  ),
  replicationRow(
    "append-large-to-other",
    "an image that fills every slice of the progress mask is replicated from --other-server",
    "so",
    2,
    LARGE_TREE,
    flipFileBit("spread", 1, PATH, "/one"),
  ),
  replicationRow(
    "spread-to-five",
    "an upload to one entry point reaches five servers of both implementations",
    "sosos",
    2,
    V1,
    deleteStateFile("spread", 5, PATH),
  ),
  replaceRow(
    "replace-to-server",
    "a replace through --server reaches both servers",
    2,
    1,
    corruptSignature("replaced", 2, PATH),
  ),
  replaceRow(
    "replace-to-other",
    "a replace through --other-server reaches both servers",
    1,
    2,
    addStrayFile("replaced", 1, PATH),
  ),
  conditionalReplaceRow(
    "replace-if-server",
    "a conditional replace through --server succeeds when its condition holds",
    1,
    flipFileBit("ended", 2, PATH, "/run"),
    true,
  ),
  conditionalReplaceRow(
    "replace-if-other",
    "a conditional replace through --other-server succeeds when its condition holds",
    2,
    flipFileBit("ended", 1, PATH, "/run"),
    true,
  ),
  conditionalReplaceRow(
    "replace-unless-server",
    "a conditional replace through --server changes nothing when its condition fails",
    1,
    flipFileBit("ended", 1, PATH, "/index.html"),
    false,
  ),
  conditionalReplaceRow(
    "replace-unless-other",
    "a conditional replace through --other-server changes nothing when its condition fails",
    2,
    flipFileBit("ended", 2, PATH, "/index.html"),
    false,
  ),
  {
    id: "append-again",
    title: "appending the same image again adds the newer signature to its state",
    cluster: "so",
    async run(harness) {
      await harness.startWithImage(PATH, V1);
      const newest = () =>
        Math.max(
          0,
          ...(readState(stateFile(harness.dbOf(2), PATH))?.signatures ?? []).map(
            ({ timestamp }) => timestamp,
          ),
        );
      const before = newest();
      await harness.checkpoint("there");
      harness.expectStatus(
        await harness.sync("append", V1, PATH, harness.hosts(2), { options: ["-t", "10s"] }),
        0,
      );
      await harness.until("server 2 has the newer signature", () =>
        newest() > before ? null : `its newest signature is still dated ${before}`,
      );
      await harness.waitForImage(PATH, V1);
    },
    plant: {
      at: "there",
      what: "the server no longer accepts the key",
      act(harness) {
        harness.setup(2).masterKeys = [harness.unknownKey];
        harness.writeConfig(2);
      },
      expectedError: /the client exited with status 3/,
    },
  },
  {
    id: "append-weak-new",
    title: "a weak append creates a path that does not exist",
    cluster: "os",
    async run(harness) {
      await harness.startAll();
      await harness.upload("append-weak", V1, PATH, harness.hosts(1));
      await harness.checkpoint("sent");
      await harness.waitForImage(PATH, V1);
    },
    plant: removeImageFile("sent", 1, PATH, "/data/own"),
  },
  {
    id: "append-weak-conflict",
    title: "a weak append over a different image succeeds and changes nothing",
    cluster: "so",
    async run(harness) {
      await harness.startWithImage(PATH, V1);
      await harness.checkpoint("there");
      for (const node of harness.all) await harness.upload("append-weak", V2, PATH, harness.hosts(node));
      await harness.waitForImage(PATH, V1);
    },
    plant: {
      at: "there",
      what: "another client replaces it meanwhile",
      act: (harness) => harness.upload("replace", V2, PATH, harness.hosts(1)),
      expectedError: /has different content|is not in the uploaded tree/,
    },
  },
  {
    id: "hard-links-replace",
    title: "unchanged files keep their inodes across a replace on both implementations",
    cluster: "so",
    async run(harness) {
      await harness.startWithImage(PATH, V1);
      await harness.checkpoint("there");
      await checkInodeReuse(harness, "replace", PATH);
    },
    plant: { ...flipFileBit("there", 2, PATH, "/data/same"), expectedError: /inodes of unchanged files/ },
  },
  {
    id: "hard-links-append",
    title: "an append hard-links files shared with a sibling image on both implementations",
    cluster: "so",
    async run(harness) {
      await harness.startWithImage(PATH, V1);
      await harness.checkpoint("there");
      await checkInodeReuse(harness, "append", "/site/next");
    },
    plant: { ...flipFileBit("there", 1, PATH, "/data/same"), expectedError: /inodes of unchanged files/ },
  },
];

async function checkInodeReuse(
  harness: InteropHarness,
  mode: "append" | "replace",
  path: string,
): Promise<void> {
  const inode = (node: number, where: string) =>
    statSync(`${harness.imageDirectoryOf(node, where)}/data/same`).ino;
  const before = harness.all.map((node) => inode(node, PATH));
  await harness.upload(mode, V2, path, harness.hosts(1));
  await harness.waitForImage(path, V2);
  expectSameJson(
    "inodes of unchanged files",
    harness.all.map((node) => inode(node, path)),
    before,
  );
  for (const node of harness.all)
    expectTrue(
      `/index.html of server ${node} is new`,
      statSync(`${harness.imageDirectoryOf(node, path)}/index.html`).size > 0,
    );
}
