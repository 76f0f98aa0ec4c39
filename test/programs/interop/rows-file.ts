/** Interop rows for `edit` and `put-file`, which change one file of a deployed image. */
import { existsSync, writeFileSync } from "node:fs";
import { flipped, killed, otherwise, removed } from "./faults.ts";
import { client, type Need, type Plant, type Row } from "./row.ts";
import { pause } from "../../rig/process.ts";
import { resultOf } from "../../rig/rig.ts";
import { POLL_MS, type Scene, uploadsOf } from "./scene.ts";
import { site } from "./trees.ts";
import { EMPTY, noise, program, tree, type Leaf, type Tree } from "./tree.ts";
import { holds, same, wrong } from "./wrong.ts";

const PATH = "/site/current";
const SHORT = ["-t", "15s"];
const BEFORE = site("one");

function changed(content: Tree, entries: Readonly<Record<string, Leaf>>): Tree {
  return new Map([...content, ...tree(entries)]);
}

/** Returns an environment whose editor is a shell script. The script receives the file as `$1`. */
function editor(scene: Scene, script: string): Readonly<Record<string, string>> {
  const file = scene.path("editor");
  writeFileSync(file, `#!/bin/sh\n${script}\n`, { mode: 0o755 });
  return { CIRUELA_EDITOR: file };
}

function edit(scene: Scene, file: string, script: string, node: number) {
  const words = ["-d", PATH, "-f", file, ...SHORT];
  return scene.client("edit", words, scene.hosts(node), { env: editor(scene, script) });
}

function put(scene: Scene, bytes: Buffer | string, file: string, node: number) {
  const local = scene.path("local");
  writeFileSync(local, bytes);
  return scene.client("put-file", ["-d", PATH, "-s", local, "-f", file, ...SHORT], scene.hosts(node));
}

function edited(id: string, title: string, node: number, plant: Plant): Row {
  return {
    id,
    title,
    cluster: "so",
    async run(scene) {
      await scene.startWithImage(PATH, BEFORE);
      scene.expectStatus(await edit(scene, "/index.html", `printf 'more\\n' >> "$1"`, node).ended, 0);
      await scene.checkpoint("ended");
      await scene.waitForImage(PATH, changed(BEFORE, { "/index.html": "<p>one</p>\nmore\n" }));
    },
    plant,
  };
}

function puts(
  id: string,
  title: string,
  cluster: string,
  file: string,
  bytes: Buffer | string,
  node: number,
  plant: Plant,
  more: { needs?: readonly Need[]; before?: Tree; leaf?: Leaf } = {},
): Row {
  const { needs = [], before = BEFORE, leaf = bytes } = more;
  return {
    id,
    title,
    cluster,
    needs,
    async run(scene) {
      await scene.startWithImage(PATH, before);
      scene.expectStatus(await put(scene, bytes, file, node).ended, 0);
      await scene.checkpoint("ended");
      await scene.waitForImage(PATH, changed(before, { [file]: leaf }));
    },
    plant,
  };
}

/** `edit` reads from the first cluster, and updates each cluster only if it still has the version that was read. */
async function editTwoClusters(scene: Scene): Promise<void> {
  scene.setupAll((setup, node) => (setup.peers = node < 3 ? [1, 2] : [3, 4]));
  await scene.startAll();
  const words = ["--append", `${scene.source(BEFORE)}:${PATH}`];
  scene.expectStatus(await scene.client("sync", words, scene.hosts(1, 3)).ended, 0);
  const write = async (
    text: string,
    status: number,
    entries: readonly number[],
    nodes: readonly number[],
  ) => {
    const env = editor(scene, `printf ${text} > "$1"`);
    const asked = ["--json", "-d", PATH, "-f", "/index.html", "-t", "20s"];
    const ended = await scene.client("edit", asked, scene.hosts(...entries), { env }).ended;
    scene.expectStatus(ended, status);
    await scene.waitForImage(PATH, changed(BEFORE, { "/index.html": text }), nodes);
    return ended;
  };
  await write("two", 0, [1, 3], scene.all);
  await write("theirs", 0, [3], [3, 4]);
  const ended = await write("three", 3, [1, 3], [1, 2]);
  await scene.checkpoint("ended");
  const told = uploadsOf(ended).map(({ cluster, ok }) => `${cluster} ${ok}`);
  const expected = [`${scene.addressOf(1)} true`, `${scene.addressOf(3)} false`];
  same("the result", [resultOf(ended)["partial"], told.toSorted()], [true, expected]);
  for (const word of ["replace_doesnt_match_index", "text_kept"])
    holds(`the client says ${word}`, ended.stdout.includes(word));
  await scene.waitForImage(PATH, changed(BEFORE, { "/index.html": "theirs" }), [3, 4]);
}

const UNLIKE_0612 = client("files of whole blocks and above one block in edit and put-file");
const KEEPS_TREE = client("preservation of empty directories and executable bits in edit and put-file");
const WITH_CORNERS = tree({ "/tool": program("#!/bin/sh\n"), "/empty/inside": EMPTY, "/data": "1\n" });

export const FILES: readonly Row[] = [
  edited("edit-server", "edit changes a file through --server", 1, flipped("ended", 2, PATH, "/index.html")),
  edited(
    "edit-other",
    "edit changes a file through --other-server",
    2,
    flipped("ended", 1, PATH, "/data/same"),
  ),
  {
    id: "edit-two-clusters",
    title: "edit updates two clusters, and skips and names a cluster that has a different version",
    cluster: "soso",
    needs: client("an edit of several clusters"),
    run: editTwoClusters,
    plant: flipped("ended", 4, PATH, "/index.html"),
  },
  {
    id: "edit-unchanged",
    title: "edit exits with status 0 and uploads nothing when the file is unchanged",
    cluster: "so",
    async run(scene) {
      await scene.startWithImage(PATH, BEFORE);
      await scene.checkpoint("there");
      const script = scene.faultInjected ? `printf x >> "$1"` : "exit 0";
      scene.expectStatus(await edit(scene, "/index.html", script, 2).ended, 0);
      await scene.waitForImage(PATH, BEFORE);
    },
    plant: otherwise("there", "the editor changes a byte", /has other bytes/),
  },
  {
    id: "edit-given-up",
    title: "edit fails and uploads nothing when the editor fails",
    cluster: "so",
    async run(scene) {
      await scene.startWithImage(PATH, BEFORE);
      await scene.checkpoint("there");
      const script = scene.faultInjected ? `printf x >> "$1"` : `printf x >> "$1"; exit 1`;
      const { status } = await edit(scene, "/index.html", script, 1).ended;
      if (status === 0) wrong("the client ended with 0");
      await scene.waitForImage(PATH, BEFORE);
    },
    plant: otherwise("there", "the editor does not fail", /ended with 0/),
  },
  {
    id: "edit-second-writer",
    title: "edit is rejected when the version was replaced while the editor was open",
    cluster: "so",
    async run(scene) {
      const after = site("two");
      await scene.startWithImage(PATH, BEFORE);
      const [begun, go] = [scene.path("begun"), scene.path("go")];
      const script = `touch ${begun}; while [ ! -e ${go} ]; do sleep 0.05; done; printf x >> "$1"`;
      const running = edit(scene, "/index.html", script, 1);
      await scene.until("the editor runs", () => (existsSync(begun) ? null : "not yet"));
      await scene.checkpoint("editing");
      if (!scene.faultInjected) await scene.upload("replace", after, PATH, scene.hosts(2));
      if (!scene.faultInjected) await scene.waitForImage(PATH, after);
      writeFileSync(go, "");
      scene.expectStatus(await running.ended, 3);
      await pause(POLL_MS);
      await scene.waitForImage(PATH, after);
    },
    plant: otherwise("editing", "no upload replaces it", /ended with 0/),
  },
  puts(
    "put-file-over",
    "put-file replaces a file through --server",
    "so",
    "/data/rates.json",
    "{}\n",
    1,
    flipped("ended", 2, PATH, "/data/rates.json"),
  ),
  puts(
    "put-file-new",
    "put-file adds a file through --other-server",
    "so",
    "/new.txt",
    "new\n",
    2,
    removed("ended", 1, PATH, "/new.txt"),
  ),
  puts(
    "put-file-deep",
    "put-file creates missing parent directories",
    "os",
    "/a/b/c/new.txt",
    "deep\n",
    1,
    removed("ended", 2, PATH, "/a/b/c/new.txt"),
  ),
  {
    id: "put-file-through-a-file",
    title: "put-file fails when a parent of the path is a file",
    cluster: "so",
    async run(scene) {
      await scene.startWithImage(PATH, BEFORE);
      await scene.checkpoint("there");
      const { status } = await put(scene, "x", scene.faultInjected ? "/x" : "/index.html/x", 1).ended;
      if (status === 0) wrong("the client ended with 0");
      await scene.waitForImage(PATH, BEFORE);
    },
    plant: otherwise("there", "no parent of the path is a file", /ended with 0/),
  },
  ...[0, 32_768, 65_536, 1_000_000].map((size) =>
    puts(
      `put-file-of-${size}`,
      `put-file uploads a file of ${size} bytes`,
      "so",
      "/of-a-size",
      noise("put", size),
      2,
      removed("ended", 1, PATH, "/of-a-size"),
      { needs: UNLIKE_0612 },
    ),
  ),
  puts(
    "put-file-keeps-tree",
    "put-file preserves empty directories and executable bits",
    "so",
    "/tool",
    "#!/bin/sh\n# new\n",
    2,
    removed("ended", 2, PATH, "/empty/inside"),
    {
      needs: KEEPS_TREE,
      before: WITH_CORNERS,
      leaf: program("#!/bin/sh\n# new\n"),
    },
  ),
  {
    id: "edit-absent",
    title: "edit exits when the directory does not exist",
    cluster: "s",
    needs: client("an end where a directory is absent; 0.6.12 waits for ever"),
    async run(scene) {
      await scene.startAll();
      await scene.checkpoint("started");
      scene.expectStatus(await edit(scene, "/index.html", "exit 0", 1).ended, 3);
    },
    plant: {
      at: "started",
      what: "the directory exists",
      act: (scene) => scene.upload("append", BEFORE, PATH, scene.hosts(1)),
      expectedError: /ended with 0/,
    },
  },
  {
    id: "edit-servers-live",
    title: "both implementations survive an edit of a file that does not exist",
    cluster: "so",
    async run(scene) {
      await scene.startWithImage(PATH, BEFORE);
      const { status } = await edit(scene, "/no-such-file", `printf x >> "$1"`, 2).ended;
      if (status === 0) wrong("the client ended with 0");
      await scene.checkpoint("ended");
      for (const node of scene.all) await scene.page(node, "/status/");
      await scene.waitForImage(PATH, BEFORE);
    },
    plant: killed("ended", 1),
  },
];
