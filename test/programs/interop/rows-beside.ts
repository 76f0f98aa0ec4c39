/**
 * Interop rows for behaviour that could break a cluster with 0.6.12 servers or clients: file names that crash them,
 * blocks that they cannot supply, connections that close too early, and key proofs that they cannot give.
 *
 * These rows pass trivially when every role runs our build.
 */
import { readdirSync, writeFileSync } from "node:fs";
import { pause } from "../../rig/process.ts";
import { closeServer } from "../../rig/closed.ts";
import { killed, otherwise, removed } from "./faults.ts";
import { client, type Row } from "./row.ts";
import type { Scene } from "./scene.ts";
import { program, type Tree, tree } from "./tree.ts";
import { site } from "./trees.ts";
import { holds, wrong } from "./wrong.ts";

const PATH = "/site/current";
const BEFORE = site("one");
const CRASHED = 101; // The exit status of a 0.6.12 client that panics.
const SHORT = { options: ["-t", "15s"] };
const LATIN = Buffer.from("J\xfcrgen.txt", "latin1");

async function notText(scene: Scene, entry: number): Promise<void> {
  await scene.startWithImage(PATH, BEFORE);
  const folder = scene.source(tree({ "/plain": "1" }));
  writeFileSync(Buffer.concat([Buffer.from(`${folder}/`), LATIN]), "hello");
  const words = ["--replace", `${folder}:${PATH}`, "-t", "10s"];
  const { status, stderr } = await scene.client("sync", words, scene.hosts(entry)).ended;
  const has = (node: number): boolean =>
    readdirSync(scene.imageDirectoryOf(node, PATH), { encoding: "buffer" }).some((name) => name.equals(LATIN));
  if (status === 0)
    for (const node of scene.all)
      await scene.until(`server ${node} has the name`, () => (has(node) ? null : "not yet"));
  else holds(`the refusal names the file: ${stderr}`, stderr.includes("J\\xfcrgen.txt"));
  await scene.checkpoint("ended");
  // All servers must still be running and accept another upload.
  const after = site("two");
  await scene.upload("replace", after, PATH, scene.hosts(entry), SHORT);
  await scene.waitForImage(PATH, after);
}

function patched(id: string, title: string, change: readonly string[], after: Tree, file: string): Row {
  return {
    id,
    title,
    cluster: "oo",
    needs: client("patch"),
    async run(scene) {
      await scene.startWithImage(PATH, BEFORE);
      const words = ["-d", PATH, ...change, "-t", "20s"];
      scene.expectStatus(await scene.client("patch", words, scene.hosts(1)).ended, 0);
      await scene.checkpoint("ended");
      await scene.waitForImage(PATH, after);
    },
    plant: removed("ended", 2, PATH, file),
  };
}

const moved = (): Tree => {
  const own = BEFORE.get("/data/own") ?? wrong("the site has this file");
  return new Map([...BEFORE, ["/moved", own] as const].filter(([path]) => path !== "/data/own"));
};

/** Runs uploads back to back while a server is repeatedly stopped and restarted. */
async function stopsUnderClients(scene: Scene): Promise<void> {
  await scene.startAll();
  const over = new AbortController();
  const uploading = (async () => {
    for (let nth = 0; !over.signal.aborted; nth++) {
      const content = tree({ "/nth": `${nth}` });
      const { status, stderr } = await scene.sync(
        "append",
        content,
        `/site/v${nth}`,
        scene.hosts(1, 2),
        SHORT,
      );
      holds(`a client has crashed: ${stderr.slice(-600)}`, status !== CRASHED);
    }
  })();
  const stopping = (async () => {
    try {
      for (let turn = 0; turn < 3; turn++) {
        await pause(500);
        await scene.stop(1, "SIGTERM");
        await scene.start(1);
      }
    } finally {
      over.abort();
    }
  })();
  await Promise.all([stopping, uploading]);
  await scene.checkpoint("ended");
  await scene.upload("append", BEFORE, PATH, scene.hosts(1), SHORT);
  await scene.waitForImage(PATH, BEFORE);
}

/** Downgrades a server that has proved the cluster key to one that cannot, and then reloads the other servers. */
async function goesBack(scene: Scene): Promise<void> {
  const ours = [1, 3];
  const { role } = scene.setup(2);
  scene.setup(2).role = "server";
  const close = (node: number): void => closeServer(scene.configOf(node), undefined, "mixed");
  for (const node of scene.all) {
    scene.writeConfig(node);
    close(node);
  }
  await scene.startAll();
  const isProved = async (node: number): Promise<string | null> => {
    const { security } = (await scene.page(node)) as {
      readonly security: { readonly servers: readonly { readonly proved: boolean }[] };
    };
    return security.servers.every(({ proved }) => proved) ? null : "not yet";
  };
  for (const node of ours) await scene.until(`server ${node} has all proofs`, () => isProved(node));
  await scene.stop(2, "SIGTERM");
  const setup = scene.setup(2);
  setup.role = role;
  // If our build plays this role, open mode emulates a server without cluster key support.
  if (!scene.isForeign(role)) setup.options = ["--mode", "open"];
  await scene.start(2);
  await scene.checkpoint("back");
  if (!scene.faultInjected) for (const node of ours) process.kill(scene.pidOf(node), "SIGHUP");
  await scene.upload("append", BEFORE, PATH, scene.hosts(2));
  await scene.waitForImage(PATH, BEFORE);
}

async function historyCounts(scene: Scene): Promise<void> {
  await scene.startWithImage(PATH, BEFORE);
  await scene.checkpoint("there");
  const { stdout } = await scene.client("history", ["-d", PATH], scene.hosts(2)).ended;
  holds(`history counts three servers: ${stdout}`, stdout.includes("on 3 of 3 servers"));
}

/**
 * 0.6.12 servers ignore `server.yaml`, so the client may report that they ran no check hook. It must not report that
 * about our servers.
 */
async function namesUnchecked(scene: Scene): Promise<void> {
  for (const node of scene.all) {
    scene.writeConfig(node);
    writeFileSync(`${scene.configOf(node)}/server.yaml`, "check: [sh, -c, 'exit 0']\nkeep-versions: 2\n");
  }
  await scene.startWithImage(PATH, BEFORE);
  await scene.checkpoint("there");
  const replaced = await scene.sync("replace", site("two"), PATH, scene.hosts(2), SHORT);
  await scene.waitForImage(PATH, site("two"));
  const back = await scene.client("rollback", ["-d", PATH, ...SHORT.options], scene.hosts(2)).ended;
  for (const ended of [replaced, back]) {
    scene.expectStatus(ended, 0);
    const [, named = ""] = /^note: \S+ (.*) ran no check hook, /m.exec(ended.stderr) ?? [];
    for (const node of [1, 2])
      holds(
        `server ${node} has checked it: ${named}`,
        !new RegExp(`\\bn${node}\\b|${scene.addressOf(node)}:`).test(named),
      );
  }
  await scene.waitForImage(PATH, BEFORE);
}

async function withoutCheck(scene: Scene): Promise<void> {
  await scene.stop(1, "SIGTERM");
  writeFileSync(`${scene.configOf(1)}/server.yaml`, "keep-versions: 2\n");
  await scene.start(1);
}

/** The client queries which key signed the version, but 0.6.12 has no such status page. */
async function ofAnotherSigner(scene: Scene): Promise<void> {
  const colleague = scene.newKey("colleague");
  scene.setupAll((setup) => (setup.masterKeys = [scene.key, colleague]));
  await scene.startWithImage(PATH, BEFORE);
  writeFileSync(scene.path("local"), "new");
  const words = ["-d", PATH, "-s", scene.path("local"), "-f", "/new", ...SHORT.options];
  scene.expectStatus(await scene.client("put-file", words, scene.hosts(2), { key: colleague }).ended, 0);
  await scene.checkpoint("ended");
  await scene.waitForImage(PATH, new Map([...BEFORE, ...tree({ "/new": "new" })]));
}

export const BESIDE: readonly Row[] = [
  {
    id: "not-text-through-server",
    title: "a non-UTF-8 name is replicated or refused, and crashes no server",
    cluster: "so",
    needs: client("a refusal of names that end servers"),
    run: (scene) => notText(scene, 1),
    plant: killed("ended", 2),
  },
  {
    id: "not-text-through-other",
    title: "a non-UTF-8 name crashes no server in a cluster of --other-server only",
    cluster: "oo",
    needs: client("a refusal of names that end servers"),
    run: (scene) => notText(scene, 1),
    plant: killed("ended", 2),
  },
  patched(
    "patch-rename",
    "patch renames a file in a cluster of --other-server only",
    ["--rename", "/data/own:/moved"],
    moved(),
    "/moved",
  ),
  patched(
    "patch-copy",
    "patch copies a file in a cluster of --other-server only",
    ["--copy", "/data/same:/again"],
    new Map([...BEFORE, ["/again", BEFORE.get("/data/same") ?? wrong("the site has this file")] as const]),
    "/again",
  ),
  patched(
    "patch-set-exec",
    "patch sets the executable bit in a cluster of --other-server only",
    ["--set-exec", "/index.html"],
    new Map([...BEFORE, ["/index.html", program("<p>one</p>\n")] as const]),
    "/index.html",
  ),
  {
    id: "put-file-of-another-signer",
    title: "put-file changes a version that another key signed",
    cluster: "so",
    run: ofAnotherSigner,
    plant: removed("ended", 1, PATH, "/new"),
  },
  {
    id: "history-counts-all",
    title: "history counts the servers of both implementations that have the current version",
    cluster: "soo",
    needs: [...client("history"), { role: "server", feature: "history" }],
    run: historyCounts,
    plant: { ...killed("there", 3), expectedError: /history counts three/ },
  },
  {
    id: "checked-nothing",
    title: "sync and rollback do not report a missing check hook for servers that ran one",
    cluster: "sso",
    needs: [...client("rollback"), { role: "server", feature: "hooks" }],
    run: namesUnchecked,
    plant: {
      at: "there",
      what: "server 1 has no check hook",
      act: withoutCheck,
      expectedError: /server 1 has checked it/,
    },
  },
  {
    id: "stop-under-clients",
    title: "a client does not crash when it connects to a server that is shutting down",
    cluster: "so",
    run: stopsUnderClients,
    plant: killed("ended", 2),
  },
  {
    id: "back-from-a-cluster-key",
    title: "peers accept a server that lost its cluster key once they are reloaded",
    cluster: "sos",
    needs: [{ role: "server", feature: "a cluster key" }],
    run: goesBack,
    plant: otherwise("back", "the others are not reloaded", /server \d has/),
  },
];
