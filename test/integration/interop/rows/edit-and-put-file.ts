/** Interop rows for `edit` and `put-file`, which change one file of a deployed image. */
import { existsSync, writeFileSync } from "node:fs";
import { flipFileBit, killServer, faultHandledByRow, removeImageFile } from "../harness/faults.ts";
import { requiresOfClient, type FeatureRequirement, type RowFault, type InteropRow } from "../harness/row.ts";
import { pause } from "../../../support/rig/child-processes.ts";
import { parseJsonResult } from "../../../support/rig/cluster-rig.ts";
import { POLL_MS, type InteropHarness, uploadsOf } from "../harness/interop-harness.ts";
import { sampleSite } from "../fixtures/sample-trees.ts";
import {
  EMPTY_DIRECTORY,
  seededBytes,
  executableFile,
  tree,
  type FixtureLeaf,
  type FixtureTree,
} from "../fixtures/file-tree.ts";
import { expectTrue, expectSameJson, failRow } from "../harness/assertions.ts";

const PATH = "/site/current";
const SHORT_DEADLINE = ["-t", "15s"];
const BEFORE = sampleSite("one");

function withEntries(content: FixtureTree, entries: Readonly<Record<string, FixtureLeaf>>): FixtureTree {
  return new Map([...content, ...tree(entries)]);
}

/** Returns an environment whose editor is a shell script. The script receives the file as `$1`. */
function editor(harness: InteropHarness, script: string): Readonly<Record<string, string>> {
  const file = harness.path("editor");
  writeFileSync(file, `#!/bin/sh\n${script}\n`, { mode: 0o755 });
  return { CIRUELA_EDITOR: file };
}

function edit(harness: InteropHarness, file: string, script: string, node: number) {
  const args = ["-d", PATH, "-f", file, ...SHORT_DEADLINE];
  return harness.client("edit", args, harness.hosts(node), { env: editor(harness, script) });
}

function put(harness: InteropHarness, bytes: Buffer | string, file: string, node: number) {
  const local = harness.path("local");
  writeFileSync(local, bytes);
  return harness.client(
    "put-file",
    ["-d", PATH, "-s", local, "-f", file, ...SHORT_DEADLINE],
    harness.hosts(node),
  );
}

function editRow(id: string, title: string, node: number, plant: RowFault): InteropRow {
  return {
    id,
    title,
    cluster: "so",
    async run(harness) {
      await harness.startWithImage(PATH, BEFORE);
      harness.expectStatus(await edit(harness, "/index.html", `printf 'more\\n' >> "$1"`, node).ended, 0);
      await harness.checkpoint("ended");
      await harness.waitForImage(PATH, withEntries(BEFORE, { "/index.html": "<p>one</p>\nmore\n" }));
    },
    plant,
  };
}

function putFileRow(
  id: string,
  title: string,
  cluster: string,
  file: string,
  bytes: Buffer | string,
  node: number,
  plant: RowFault,
  more: { needs?: readonly FeatureRequirement[]; before?: FixtureTree; leaf?: FixtureLeaf } = {},
): InteropRow {
  const { needs = [], before = BEFORE, leaf = bytes } = more;
  return {
    id,
    title,
    cluster,
    needs,
    async run(harness) {
      await harness.startWithImage(PATH, before);
      harness.expectStatus(await put(harness, bytes, file, node).ended, 0);
      await harness.checkpoint("ended");
      await harness.waitForImage(PATH, withEntries(before, { [file]: leaf }));
    },
    plant,
  };
}

/** `edit` reads from the first cluster, and updates each cluster only if it still has the version that was read. */
async function editTwoClusters(harness: InteropHarness): Promise<void> {
  harness.setupAll((setup, node) => (setup.peers = node < 3 ? [1, 2] : [3, 4]));
  await harness.startAll();
  const args = ["--append", `${harness.source(BEFORE)}:${PATH}`];
  harness.expectStatus(await harness.client("sync", args, harness.hosts(1, 3)).ended, 0);
  const write = async (
    text: string,
    status: number,
    entries: readonly number[],
    nodes: readonly number[],
  ) => {
    const env = editor(harness, `printf ${text} > "$1"`);
    const editArgs = ["--json", "-d", PATH, "-f", "/index.html", "-t", "20s"];
    const ended = await harness.client("edit", editArgs, harness.hosts(...entries), { env }).ended;
    harness.expectStatus(ended, status);
    await harness.waitForImage(PATH, withEntries(BEFORE, { "/index.html": text }), nodes);
    return ended;
  };
  await write("two", 0, [1, 3], harness.all);
  await write("theirs", 0, [3], [3, 4]);
  const ended = await write("three", 3, [1, 3], [1, 2]);
  await harness.checkpoint("ended");
  const outcomes = uploadsOf(ended).map(({ cluster, ok }) => `${cluster} ${ok}`);
  const expected = [`${harness.addressOf(1)} true`, `${harness.addressOf(3)} false`];
  expectSameJson("the result", [parseJsonResult(ended)["partial"], outcomes.toSorted()], [true, expected]);
  for (const word of ["replace_doesnt_match_index", "text_kept"])
    expectTrue(`the client prints ${word}`, ended.stdout.includes(word));
  await harness.waitForImage(PATH, withEntries(BEFORE, { "/index.html": "theirs" }), [3, 4]);
}

const NEEDS_MULTI_BLOCK_EDITS = requiresOfClient(
  "files of whole blocks and above one block in edit and put-file",
);
const NEEDS_TREE_PRESERVED = requiresOfClient(
  "preservation of empty directories and executable bits in edit and put-file",
);
const EDGE_CASE_TREE = tree({
  "/tool": executableFile("#!/bin/sh\n"),
  "/empty/inside": EMPTY_DIRECTORY,
  "/data": "1\n",
});

export const EDIT_ROWS: readonly InteropRow[] = [
  editRow(
    "edit-server",
    "edit changes a file through --server",
    1,
    flipFileBit("ended", 2, PATH, "/index.html"),
  ),
  editRow(
    "edit-other",
    "edit changes a file through --other-server",
    2,
    flipFileBit("ended", 1, PATH, "/data/same"),
  ),
  {
    id: "edit-two-clusters",
    title: "edit updates two clusters, and skips and names a cluster that has a different version",
    cluster: "soso",
    needs: requiresOfClient("an edit of several clusters"),
    run: editTwoClusters,
    plant: flipFileBit("ended", 4, PATH, "/index.html"),
  },
  {
    id: "edit-unchanged",
    title: "edit exits with status 0 and uploads nothing when the file is unchanged",
    cluster: "so",
    async run(harness) {
      await harness.startWithImage(PATH, BEFORE);
      await harness.checkpoint("there");
      const script = harness.faultInjected ? `printf x >> "$1"` : "exit 0";
      harness.expectStatus(await edit(harness, "/index.html", script, 2).ended, 0);
      await harness.waitForImage(PATH, BEFORE);
    },
    plant: faultHandledByRow("there", "the editor changes a byte", /has different content/),
  },
  {
    id: "edit-given-up",
    title: "edit fails and uploads nothing when the editor fails",
    cluster: "so",
    async run(harness) {
      await harness.startWithImage(PATH, BEFORE);
      await harness.checkpoint("there");
      const script = harness.faultInjected ? `printf x >> "$1"` : `printf x >> "$1"; exit 1`;
      const { status } = await edit(harness, "/index.html", script, 1).ended;
      if (status === 0) failRow("the client exited with status 0");
      await harness.waitForImage(PATH, BEFORE);
    },
    plant: faultHandledByRow("there", "the editor does not fail", /exited with status 0/),
  },
  {
    id: "edit-second-writer",
    title: "edit is rejected when the version was replaced while the editor was open",
    cluster: "so",
    async run(harness) {
      const after = sampleSite("two");
      await harness.startWithImage(PATH, BEFORE);
      const [startedFile, resumeFile] = [harness.path("begun"), harness.path("go")];
      const script = `touch ${startedFile}; while [ ! -e ${resumeFile} ]; do sleep 0.05; done; printf x >> "$1"`;
      const running = edit(harness, "/index.html", script, 1);
      await harness.until("the editor runs", () => (existsSync(startedFile) ? null : "not yet"));
      await harness.checkpoint("editing");
      if (!harness.faultInjected) await harness.upload("replace", after, PATH, harness.hosts(2));
      if (!harness.faultInjected) await harness.waitForImage(PATH, after);
      writeFileSync(resumeFile, "");
      harness.expectStatus(await running.ended, 3);
      await pause(POLL_MS);
      await harness.waitForImage(PATH, after);
    },
    plant: faultHandledByRow("editing", "no upload replaces it", /exited with status 0/),
  },
  putFileRow(
    "put-file-over",
    "put-file replaces a file through --server",
    "so",
    "/data/rates.json",
    "{}\n",
    1,
    flipFileBit("ended", 2, PATH, "/data/rates.json"),
  ),
  putFileRow(
    "put-file-new",
    "put-file adds a file through --other-server",
    "so",
    "/new.txt",
    "new\n",
    2,
    removeImageFile("ended", 1, PATH, "/new.txt"),
  ),
  putFileRow(
    "put-file-deep",
    "put-file creates missing parent directories",
    "os",
    "/a/b/c/new.txt",
    "deep\n",
    1,
    removeImageFile("ended", 2, PATH, "/a/b/c/new.txt"),
  ),
  {
    id: "put-file-through-a-file",
    title: "put-file fails when a parent of the path is a file",
    cluster: "so",
    async run(harness) {
      await harness.startWithImage(PATH, BEFORE);
      await harness.checkpoint("there");
      const { status } = await put(harness, "x", harness.faultInjected ? "/x" : "/index.html/x", 1).ended;
      if (status === 0) failRow("the client exited with status 0");
      await harness.waitForImage(PATH, BEFORE);
    },
    plant: faultHandledByRow("there", "no parent of the path is a file", /exited with status 0/),
  },
  ...[0, 32_768, 65_536, 1_000_000].map((size) =>
    putFileRow(
      `put-file-of-${size}`,
      `put-file uploads a file of ${size} bytes`,
      "so",
      "/of-a-size",
      seededBytes("put", size),
      2,
      removeImageFile("ended", 1, PATH, "/of-a-size"),
      { needs: NEEDS_MULTI_BLOCK_EDITS },
    ),
  ),
  putFileRow(
    "put-file-keeps-tree",
    "put-file preserves empty directories and executable bits",
    "so",
    "/tool",
    "#!/bin/sh\n# new\n",
    2,
    removeImageFile("ended", 2, PATH, "/empty/inside"),
    {
      needs: NEEDS_TREE_PRESERVED,
      before: EDGE_CASE_TREE,
      leaf: executableFile("#!/bin/sh\n# new\n"),
    },
  ),
  {
    id: "edit-absent",
    title: "edit exits when the directory does not exist",
    cluster: "s",
    needs: requiresOfClient("an exit when the directory is missing; 0.6.12 waits forever"),
    async run(harness) {
      await harness.startAll();
      await harness.checkpoint("started");
      harness.expectStatus(await edit(harness, "/index.html", "exit 0", 1).ended, 3);
    },
    plant: {
      at: "started",
      what: "the directory exists",
      act: (harness) => harness.upload("append", BEFORE, PATH, harness.hosts(1)),
      expectedError: /exited with status 0/,
    },
  },
  {
    id: "edit-servers-live",
    title: "both implementations survive an edit of a file that does not exist",
    cluster: "so",
    async run(harness) {
      await harness.startWithImage(PATH, BEFORE);
      const { status } = await edit(harness, "/no-such-file", `printf x >> "$1"`, 2).ended;
      if (status === 0) failRow("the client exited with status 0");
      await harness.checkpoint("ended");
      for (const node of harness.all) await harness.page(node, "/status/");
      await harness.waitForImage(PATH, BEFORE);
    },
    plant: killServer("ended", 1),
  },
];
