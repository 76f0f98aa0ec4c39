/**
 * Interop rows for behaviour that could break a cluster with 0.6.12 servers or clients: file names that crash them,
 * blocks that they cannot supply, connections that close too early, and key proofs that they cannot give.
 *
 * These rows pass trivially when every role runs our build.
 */
import { readdirSync, writeFileSync } from "node:fs";
import { pause } from "../../../support/rig/child-processes.ts";
import { configureClosedMode } from "../../../support/rig/closed-mode.ts";
import { killServer, faultHandledByRow, removeImageFile } from "../harness/faults.ts";
import { requiresOfClient, type InteropRow } from "../harness/row.ts";
import type { InteropHarness } from "../harness/interop-harness.ts";
import { executableFile, type FixtureTree, tree } from "../fixtures/file-tree.ts";
import { sampleSite } from "../fixtures/sample-trees.ts";
import { expectTrue, failRow } from "../harness/assertions.ts";

const PATH = "/site/current";
const BEFORE = sampleSite("one");
const PANIC_STATUS = 101; // The exit status of a 0.6.12 client that panics.
const SHORT_DEADLINE = { options: ["-t", "15s"] };
const LATIN1_NAME = Buffer.from("J\xfcrgen.txt", "latin1");

async function uploadNonUtf8Name(harness: InteropHarness, entry: number): Promise<void> {
  await harness.startWithImage(PATH, BEFORE);
  const directory = harness.source(tree({ "/plain": "1" }));
  writeFileSync(Buffer.concat([Buffer.from(`${directory}/`), LATIN1_NAME]), "hello");
  const args = ["--replace", `${directory}:${PATH}`, "-t", "10s"];
  const { status, stderr } = await harness.client("sync", args, harness.hosts(entry)).ended;
  const has = (node: number): boolean =>
    readdirSync(harness.imageDirectoryOf(node, PATH), { encoding: "buffer" }).some((name) =>
      name.equals(LATIN1_NAME),
    );
  if (status === 0)
    for (const node of harness.all)
      await harness.until(`server ${node} has the name`, () => (has(node) ? null : "not yet"));
  else expectTrue(`the refusal names the file: ${stderr}`, stderr.includes("J\\xfcrgen.txt"));
  await harness.checkpoint("ended");
  // All servers must still be running and accept another upload.
  const after = sampleSite("two");
  await harness.upload("replace", after, PATH, harness.hosts(entry), SHORT_DEADLINE);
  await harness.waitForImage(PATH, after);
}

function patchRow(
  id: string,
  title: string,
  change: readonly string[],
  after: FixtureTree,
  file: string,
): InteropRow {
  return {
    id,
    title,
    cluster: "oo",
    needs: requiresOfClient("patch"),
    async run(harness) {
      await harness.startWithImage(PATH, BEFORE);
      const args = ["-d", PATH, ...change, "-t", "20s"];
      harness.expectStatus(await harness.client("patch", args, harness.hosts(1)).ended, 0);
      await harness.checkpoint("ended");
      await harness.waitForImage(PATH, after);
    },
    plant: removeImageFile("ended", 2, PATH, file),
  };
}

const treeAfterRename = (): FixtureTree => {
  const own = BEFORE.get("/data/own") ?? failRow("the site has this file");
  return new Map([...BEFORE, ["/moved", own] as const].filter(([path]) => path !== "/data/own"));
};

/** Runs uploads back to back while a server is repeatedly stopped and restarted. */
async function restartDuringUploads(harness: InteropHarness): Promise<void> {
  await harness.startAll();
  const abort = new AbortController();
  const uploading = (async () => {
    for (let nth = 0; !abort.signal.aborted; nth++) {
      const content = tree({ "/nth": `${nth}` });
      const { status, stderr } = await harness.sync(
        "append",
        content,
        `/site/v${nth}`,
        harness.hosts(1, 2),
        SHORT_DEADLINE,
      );
      expectTrue(`a client has crashed: ${stderr.slice(-600)}`, status !== PANIC_STATUS);
    }
  })();
  const stopping = (async () => {
    try {
      for (let round = 0; round < 3; round++) {
        await pause(500);
        await harness.stop(1, "SIGTERM");
        await harness.start(1);
      }
    } finally {
      abort.abort();
    }
  })();
  await Promise.all([stopping, uploading]);
  await harness.checkpoint("ended");
  await harness.upload("append", BEFORE, PATH, harness.hosts(1), SHORT_DEADLINE);
  await harness.waitForImage(PATH, BEFORE);
}

/** Downgrades a server that has proved the cluster key to one that cannot, and then reloads the other servers. */
async function downgradeFromClusterKey(harness: InteropHarness): Promise<void> {
  const ours = [1, 3];
  const { role } = harness.setup(2);
  harness.setup(2).role = "server";
  const close = (node: number): void => configureClosedMode(harness.configOf(node), undefined, "mixed");
  for (const node of harness.all) {
    harness.writeConfig(node);
    close(node);
  }
  await harness.startAll();
  const isProved = async (node: number): Promise<string | null> => {
    const { security } = (await harness.page(node)) as {
      readonly security: { readonly servers: readonly { readonly proved: boolean }[] };
    };
    return security.servers.every(({ proved }) => proved) ? null : "not yet";
  };
  for (const node of ours) await harness.until(`server ${node} has all receipts`, () => isProved(node));
  await harness.stop(2, "SIGTERM");
  const setup = harness.setup(2);
  setup.role = role;
  // If our build plays this role, open mode emulates a server without cluster key support.
  if (!harness.isForeign(role)) setup.options = ["--mode", "open"];
  await harness.start(2);
  await harness.checkpoint("back");
  if (!harness.faultInjected) for (const node of ours) process.kill(harness.pidOf(node), "SIGHUP");
  await harness.upload("append", BEFORE, PATH, harness.hosts(2));
  await harness.waitForImage(PATH, BEFORE);
}

async function checkHistoryCount(harness: InteropHarness): Promise<void> {
  await harness.startWithImage(PATH, BEFORE);
  await harness.checkpoint("there");
  const { stdout } = await harness.client("history", ["-d", PATH], harness.hosts(2)).ended;
  expectTrue(`history counts three servers: ${stdout}`, stdout.includes("on 3 of 3 servers"));
}

/**
 * 0.6.12 servers ignore `server.yaml`, so the client may report that they ran no check hook. It must not report that
 * about our servers.
 */
async function checkMissingHookNote(harness: InteropHarness): Promise<void> {
  for (const node of harness.all) {
    harness.writeConfig(node);
    writeFileSync(`${harness.configOf(node)}/server.yaml`, "check: [sh, -c, 'exit 0']\nkeep-versions: 2\n");
  }
  await harness.startWithImage(PATH, BEFORE);
  await harness.checkpoint("there");
  const replaced = await harness.sync("replace", sampleSite("two"), PATH, harness.hosts(2), SHORT_DEADLINE);
  await harness.waitForImage(PATH, sampleSite("two"));
  const rollback = await harness.client("rollback", ["-d", PATH, ...SHORT_DEADLINE.options], harness.hosts(2))
    .ended;
  for (const ended of [replaced, rollback]) {
    harness.expectStatus(ended, 0);
    const [, named = ""] = /^note: \S+ (.*) ran no check hook, /m.exec(ended.stderr) ?? [];
    for (const node of [1, 2])
      expectTrue(
        `server ${node} has checked it: ${named}`,
        !new RegExp(`\\bn${node}\\b|${harness.addressOf(node)}:`).test(named),
      );
  }
  await harness.waitForImage(PATH, BEFORE);
}

async function removeCheckHook(harness: InteropHarness): Promise<void> {
  await harness.stop(1, "SIGTERM");
  writeFileSync(`${harness.configOf(1)}/server.yaml`, "keep-versions: 2\n");
  await harness.start(1);
}

/** The client queries which key signed the version, but 0.6.12 has no such status page. */
async function putFileWithAnotherKey(harness: InteropHarness): Promise<void> {
  const colleague = harness.newKey("colleague");
  harness.setupAll((setup) => (setup.masterKeys = [harness.key, colleague]));
  await harness.startWithImage(PATH, BEFORE);
  writeFileSync(harness.path("local"), "new");
  const args = ["-d", PATH, "-s", harness.path("local"), "-f", "/new", ...SHORT_DEADLINE.options];
  harness.expectStatus(await harness.client("put-file", args, harness.hosts(2), { key: colleague }).ended, 0);
  await harness.checkpoint("ended");
  await harness.waitForImage(PATH, new Map([...BEFORE, ...tree({ "/new": "new" })]));
}

export const LEGACY_HAZARD_ROWS: readonly InteropRow[] = [
  {
    id: "not-text-through-server",
    title: "a non-UTF-8 name is replicated or refused, and crashes no server",
    cluster: "so",
    needs: requiresOfClient("rejection of names that crash servers"),
    run: (harness) => uploadNonUtf8Name(harness, 1),
    plant: killServer("ended", 2),
  },
  {
    id: "not-text-through-other",
    title: "a non-UTF-8 name crashes no server in a cluster of --other-server only",
    cluster: "oo",
    needs: requiresOfClient("rejection of names that crash servers"),
    run: (harness) => uploadNonUtf8Name(harness, 1),
    plant: killServer("ended", 2),
  },
  patchRow(
    "patch-rename",
    "patch renames a file in a cluster of --other-server only",
    ["--rename", "/data/own:/moved"],
    treeAfterRename(),
    "/moved",
  ),
  patchRow(
    "patch-copy",
    "patch copies a file in a cluster of --other-server only",
    ["--copy", "/data/same:/again"],
    new Map([...BEFORE, ["/again", BEFORE.get("/data/same") ?? failRow("the site has this file")] as const]),
    "/again",
  ),
  patchRow(
    "patch-set-exec",
    "patch sets the executable bit in a cluster of --other-server only",
    ["--set-exec", "/index.html"],
    new Map([...BEFORE, ["/index.html", executableFile("<p>one</p>\n")] as const]),
    "/index.html",
  ),
  {
    id: "put-file-of-another-signer",
    title: "put-file changes a version that another key signed",
    cluster: "so",
    run: putFileWithAnotherKey,
    plant: removeImageFile("ended", 1, PATH, "/new"),
  },
  {
    id: "history-counts-all",
    title: "history counts the servers of both implementations that have the current version",
    cluster: "soo",
    needs: [...requiresOfClient("history"), { role: "server", feature: "history" }],
    run: checkHistoryCount,
    plant: { ...killServer("there", 3), expectedError: /history counts three/ },
  },
  {
    id: "checked-nothing",
    title: "sync and rollback do not report a missing check hook for servers that ran one",
    cluster: "sso",
    needs: [...requiresOfClient("rollback"), { role: "server", feature: "hooks" }],
    run: checkMissingHookNote,
    plant: {
      at: "there",
      what: "server 1 has no check hook",
      act: removeCheckHook,
      expectedError: /server 1 has checked it/,
    },
  },
  {
    id: "stop-under-clients",
    title: "a client does not crash when it connects to a server that is shutting down",
    cluster: "so",
    run: restartDuringUploads,
    plant: killServer("ended", 2),
  },
  {
    id: "back-from-a-cluster-key",
    title: "peers accept a server that lost its cluster key once they are reloaded",
    cluster: "sos",
    needs: [{ role: "server", feature: "a cluster key" }],
    run: downgradeFromClusterKey,
    plant: faultHandledByRow("back", "the others are not reloaded", /server \d has/),
  },
];
