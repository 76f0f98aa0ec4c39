/**
 * Interop rows for the options of `sync` and of the legacy `upload` command: several sources, several clusters, key
 * selection, and early success.
 */
import { readdirSync, renameSync } from "node:fs";
import { isDeepStrictEqual } from "node:util";
import { parseJsonResult, parseJsonRows } from "../../../support/rig/cluster-rig.ts";
import {
  misconfigure,
  flipFileBit,
  killServer,
  faultHandledByRow,
  removeImageFile,
} from "../harness/faults.ts";
import { requiresOfClient, type InteropRow } from "../harness/row.ts";
import { type InteropHarness, uploadsOf } from "../harness/interop-harness.ts";
import { tree } from "../fixtures/file-tree.ts";
import { sampleSite } from "../fixtures/sample-trees.ts";
import { expectTrue, expectSameJson } from "../harness/assertions.ts";

const V1 = sampleSite("one");
const V2 = sampleSite("two");
const V3 = sampleSite("three");
const PATH = "/site/current";
const SHORT_DEADLINE = ["-t", "6s"];

const wrongKeyFault = (what: string, node: number, expectedError: RegExp) =>
  misconfigure(what, (harness) => (harness.setup(node).masterKeys = [harness.unknownKey]), expectedError);

/** Runs `ciruela upload -d DIR HOST:/PATH...` against both servers. */
async function runLegacyUpload(
  harness: InteropHarness,
  options: readonly string[],
  expected: number,
  content = V1,
): Promise<void> {
  const targets = harness.hosts(...harness.all).map((host) => `${host}:${PATH}`);
  const args = ["-d", harness.source(content), ...options];
  harness.expectStatus(await harness.client("upload", args, targets).ended, expected);
}

function legacyUploadRow(
  id: string,
  title: string,
  options: readonly string[],
  before: boolean,
  expectedStatus: number,
  wins: boolean,
): InteropRow {
  return {
    id,
    title,
    cluster: "so",
    async run(harness) {
      await harness.startAll();
      if (before) {
        await harness.upload("append", V2, PATH, harness.hosts(2));
        await harness.waitForImage(PATH, V2);
      }
      await runLegacyUpload(harness, options, expectedStatus);
      // Any error gives status 1, but `-x` forgives only a conflict. Success with `-x` therefore confirms the cause.
      if (expectedStatus === 1) await runLegacyUpload(harness, [...options, "-x"], 0);
      await harness.waitForImage(PATH, wins ? V1 : V2);
      await harness.checkpoint("ended");
      await harness.waitForImage(PATH, wins ? V1 : V2);
    },
    plant: flipFileBit("ended", before ? 1 : 2, PATH, "/index.html"),
  };
}

/** Expects the client to exit with status 1. Our client must also explain the error and send nothing. */
async function expectInvalidArgument(
  harness: InteropHarness,
  args: readonly string[],
  expectedError: string,
): Promise<void> {
  const ended = await harness.client("sync", args, harness.hosts(1)).ended;
  harness.expectStatus(ended, 1);
  if (harness.isForeign("client")) return;
  expectTrue(`the client prints ${expectedError}: ${ended.stderr}`, ended.stderr.includes(expectedError));
  expectSameJson("its stdout, and the images", [ended.stdout, readdirSync(harness.rootOf(1))], ["", []]);
}

/** Uploads eight directories to two clusters, one of which is dead: server 3 is down and server 4 is suspended. */
async function syncWithDeadCluster(harness: InteropHarness): Promise<void> {
  harness.setupAll((setup, node) => (setup.peers = node < 3 ? [1, 2] : [3, 4]));
  await harness.startAll([1, 2, 4]);
  process.kill(harness.pidOf(4), "SIGSTOP");
  const sent = Array.from(
    { length: 8 },
    (_, at) => [`/site/part-${at}`, tree({ "/file": `${at}` })] as const,
  );
  const args = sent.flatMap(([path, content]) => ["--replace", `${harness.source(content)}:${path}`]);
  const hosts = harness.hosts(1, 2, 3, 4).map((host) => `${host}:${harness.port}`);
  const [good, dead] = [hosts.slice(0, 2), hosts.slice(2)];
  const ended = await harness.client("sync", ["--json", ...args, "-m"], ["--", ...good, "--", ...dead]).ended;
  harness.expectStatus(ended, 3);
  const { ok, partial, status } = parseJsonResult(ended);
  expectSameJson("the result, and stderr", [ok, partial, status, ended.stderr], [false, true, 3, ""]);
  const outcomes = uploadsOf(ended).map((each) =>
    [each.path, each.cluster, each.ok, each.reason, each.accepted.length > 0, each.received.length].join(),
  );
  const expected = sent.flatMap(([path]) => [
    `${path},${good.join(" ")},true,received,true,2`,
    `${path},${dead.join(" ")},false,unreachable,false,0`,
  ]);
  expectSameJson("the uploads", outcomes.toSorted(), expected.toSorted());
  const hasRow = (row: object): boolean =>
    parseJsonRows(ended).some((each) => isDeepStrictEqual({ ...each, ...row }, each));
  expectTrue(
    "a row names the stopped server",
    hasRow({ type: "error", reason: "unreachable", host: dead[0] }),
  );
  for (const [path, content] of sent) {
    for (const node of [1, 2])
      expectTrue(
        `a row names server ${node}`,
        hasRow({ type: "received", path, machine_id: harness.setup(node).machine }),
      );
    await harness.waitForImage(path, content, [1, 2]);
  }
}

export const CLIENT_OPTION_ROWS: readonly InteropRow[] = [
  {
    id: "sync-several-sources",
    title: "sync runs an append, a weak append and a replace in one call",
    cluster: "so",
    async run(harness) {
      await harness.startAll();
      await harness.upload("append", V1, "/site/c", harness.hosts(2));
      const [a, b, c] = [V1, V2, V3].map((each) => harness.source(each));
      const args = ["--append", `${a}:/site/a`, "--append-weak", `${b}:/site/b`, "--replace", `${c}:/site/c`];
      harness.expectStatus(await harness.client("sync", args, harness.hosts(1)).ended, 0);
      await harness.checkpoint("sent");
      await harness.waitForImage("/site/a", V1);
      await harness.waitForImage("/site/b", V2);
      await harness.waitForImage("/site/c", V3);
    },
    plant: removeImageFile("sent", 2, "/site/b", "/data/own"),
  },
  {
    id: "sync-multiple",
    title: "sync -m treats entry points of both implementations as one cluster",
    cluster: "sos",
    async run(harness) {
      await harness.startAll();
      await harness.upload("append", V1, PATH, harness.hosts(1, 2));
      await harness.waitForImage(PATH, V1);
      await harness.checkpoint("sent");
      await harness.waitForImage(PATH, V1);
    },
    plant: flipFileBit("sent", 3, PATH, "/run"),
  },
  {
    id: "sync-two-clusters",
    title: "sync uploads to one cluster of each implementation in one call",
    cluster: "ssoo",
    async run(harness) {
      harness.setupAll((setup, node) => (setup.peers = node < 3 ? [1, 2] : [3, 4]));
      await harness.startAll();
      const upload = ["-m", "--append", `${harness.source(V1)}:${PATH}`];
      harness.expectStatus(
        await harness.client(
          "sync",
          [...upload, ...SHORT_DEADLINE],
          ["--", ...harness.hosts(1), "--", ...harness.hosts(3)],
        ).ended,
        0,
      );
      await harness.waitForImage(PATH, V1);
    },
    plant: wrongKeyFault("one of the clusters has a different key", 3, /the client exited with status 3/),
  },
  {
    id: "sync-dead-cluster",
    title: "sync completes on the live cluster when another is dead, and reports each server in JSON",
    cluster: "soso",
    needs: requiresOfClient("--json"),
    run: syncWithDeadCluster,
    plant: wrongKeyFault("a server of the live cluster has a different key", 2, /the uploads|the result/),
  },
  {
    id: "sync-unconfigured-neighbour",
    title: "sync skips a server that does not have the base directory",
    cluster: "sos",
    async run(harness) {
      harness.setup(2).directories = { other: {} };
      await harness.startAll();
      await harness.upload("append", V1, PATH, harness.hosts(1, 2, 3));
      await harness.waitForImage(PATH, V1, [1, 3]);
      expectTrue("server 2 has no image", harness.findMismatch(2, PATH, V1) !== null);
    },
    plant: misconfigure(
      "the directory is configured there too",
      (harness) => (harness.setup(2).directories = { site: {} }),
      /server 2 has no image/,
    ),
  },
  {
    id: "sync-early-enough",
    title: "sync succeeds with a fraction of the servers after the early timeout",
    cluster: "sos",
    async run(harness) {
      await harness.startAll();
      await harness.until("server 1 knows of server 3", async () =>
        JSON.stringify(await harness.page(1, "/cluster/configs/")).includes(harness.setup(3).machine)
          ? null
          : "not yet",
      );
      await harness.stop(3);
      const early = ["-e", "2s", "--early-hosts", "1", "--early-fraction", "0.5", "-t", "20s"];
      await harness.checkpoint("one is down");
      await harness.upload("append", V1, PATH, harness.hosts(1, 2), { options: early });
      await harness.waitForImage(PATH, V1, [1, 2]);
    },
    plant: killServer("one is down", 2),
  },
  {
    id: "sync-deadline",
    title: "sync fails at the deadline if a server is still missing the image",
    cluster: "so",
    async run(harness) {
      await harness.startAll();
      await harness.until("server 1 knows of server 2", async () =>
        JSON.stringify(await harness.page(1, "/cluster/configs/")).includes(harness.setup(2).machine)
          ? null
          : "not yet",
      );
      await harness.stop(2);
      await harness.checkpoint("one is down");
      harness.expectStatus(
        await harness.sync("append", V1, PATH, harness.hosts(1), { options: ["-t", "4s"] }),
        3,
      );
      await harness.waitForImage(PATH, V1, [1]);
    },
    plant: {
      at: "one is down",
      what: "the stopped server restarts",
      act: (harness) => harness.start(2),
      expectedError: /the client exited with status 0/,
    },
  },
  {
    id: "sync-levels",
    title: "sync uploads to a base directory with two levels",
    cluster: "so",
    async run(harness) {
      harness.setupAll((setup) => (setup.directories = { site: { levels: 2 } }));
      await harness.startAll();
      await harness.upload("append", V1, "/site/app/v1", harness.hosts(1), { options: SHORT_DEADLINE });
      await harness.upload("append", V2, "/site/app/v2", harness.hosts(2), { options: SHORT_DEADLINE });
      await harness.waitForImage("/site/app/v1", V1);
      await harness.waitForImage("/site/app/v2", V2);
    },
    plant: misconfigure(
      "server 1 has one level",
      (harness) => (harness.setup(1).directories = { site: {} }),
      /the client exited with status 3/,
    ),
  },
  {
    id: "sync-append-only",
    title: "an append-only directory accepts appends",
    cluster: "so",
    async run(harness) {
      harness.setupAll((setup) => (setup.directories = { site: { appendOnly: true } }));
      await harness.startAll();
      await harness.upload("append", V1, "/site/v1", harness.hosts(1));
      await harness.upload("append", V2, "/site/v2", harness.hosts(2));
      await harness.waitForImage("/site/v1", V1);
      await harness.checkpoint("sent");
      await harness.waitForImage("/site/v2", V2);
    },
    plant: removeImageFile("sent", 1, "/site/v2", "/current"),
  },
  {
    id: "key-named",
    title: "a key in upload-keys can upload without being in master.key",
    cluster: "so",
    async run(harness) {
      const writer = harness.newKey("writer");
      harness.setupAll((setup) => {
        setup.directories = { site: { more: "upload-keys: [writers]\n" } };
        setup.namedKeys = { writers: [writer] };
      });
      await harness.startAll();
      await harness.upload("append", V1, PATH, harness.hosts(1), { key: writer, options: SHORT_DEADLINE });
      await harness.waitForImage(PATH, V1);
    },
    plant: misconfigure(
      "one server does not name that file",
      (harness) => (harness.setup(1).directories = { site: {} }),
      /the client exited with status 3/,
    ),
  },
  {
    id: "key-from-variable",
    title: "sync reads a key from the environment variable that -k names",
    cluster: "so",
    async run(harness) {
      await harness.startAll();
      const args = ["-k", "DEPLOY_KEY", "--append", `${harness.source(V1)}:${PATH}`, ...SHORT_DEADLINE];
      const env = { DEPLOY_KEY: harness.key.privateText };
      harness.expectStatus(await harness.client("sync", args, harness.hosts(1), { key: null, env }).ended, 0);
      await harness.waitForImage(PATH, V1);
    },
    plant: wrongKeyFault("the servers have a different key", 1, /the client exited with status 3/),
  },
  {
    id: "key-by-default",
    title: "sync uses CIRUELA_KEY when neither -i nor -k is given",
    cluster: "so",
    async run(harness) {
      await harness.startAll();
      const args = ["--append", `${harness.source(V1)}:${PATH}`, ...SHORT_DEADLINE];
      const env = { CIRUELA_KEY: harness.key.privateText };
      harness.expectStatus(await harness.client("sync", args, harness.hosts(2), { key: null, env }).ended, 0);
      await harness.waitForImage(PATH, V1);
    },
    plant: wrongKeyFault("the servers have a different key", 2, /the client exited with status 3/),
  },
  {
    id: "key-two",
    title: "an upload signed by two keys succeeds if one of them is authorised",
    cluster: "so",
    async run(harness) {
      await harness.startAll();
      const args = [
        "-i",
        harness.unknownKey.file,
        "--append",
        `${harness.source(V1)}:${PATH}`,
        ...SHORT_DEADLINE,
      ];
      harness.expectStatus(await harness.client("sync", args, harness.hosts(1)).ended, 0);
      await harness.waitForImage(PATH, V1);
    },
    plant: misconfigure(
      "no server has either key",
      (harness) => harness.setupAll((setup) => (setup.masterKeys = [harness.newKey("third")])),
      /the client exited with status 3/,
    ),
  },
  {
    id: "key-missing",
    title: "sync exits with status 2 and sends nothing when the key file is missing",
    cluster: "s",
    async run(harness) {
      await harness.startAll();
      const args = [
        "-i",
        harness.path("no-such-key"),
        "--append",
        `${harness.source(V1)}:${PATH}`,
        ...SHORT_DEADLINE,
      ];
      await harness.checkpoint("asked");
      harness.expectStatus(await harness.client("sync", args, harness.hosts(1), { key: null }).ended, 2);
      expectTrue("nothing was uploaded", harness.findMismatch(1, PATH, V1) !== null);
    },
    plant: {
      at: "asked",
      what: "the key file exists",
      act: (harness) => void harness.newKey("no-such-key"),
      expectedError: /the client exited with status 3/,
    },
  },
  {
    id: "source-missing",
    title: "sync exits with status 1 when the source is missing",
    cluster: "s",
    async run(harness) {
      await harness.startAll();
      const source = harness.source(V1);
      await harness.checkpoint("scanned");
      const args = ["--append", `${source}-gone:${PATH}`, ...SHORT_DEADLINE];
      await expectInvalidArgument(harness, args, `${source}-gone`);
    },
    plant: {
      at: "scanned",
      what: "the source exists",
      act: (harness) => renameSync(harness.path("source-1"), harness.path("source-1-gone")),
      expectedError: /the client exited with status 0/,
    },
  },
  {
    id: "destination-wrong",
    title: "sync exits with status 1 for an invalid destination, and the servers keep running",
    cluster: "so",
    async run(harness) {
      await harness.startAll();
      const invalidDestinations = [
        ["/", '"/"'],
        ["/site/../etc", "/site/../etc"],
        ["/site/.well-known/v1", '"/site/.well-known/v1" cannot be used: a path component starts with a dot'],
      ] as const;
      for (const [path, expectedError] of invalidDestinations.slice(
        0,
        harness.isForeign("client") ? 1 : undefined,
      ))
        await expectInvalidArgument(
          harness,
          ["--append", `${harness.source(V1)}:${path}`, ...SHORT_DEADLINE],
          expectedError,
        );
      await harness.checkpoint("refused");
      for (const node of harness.all) await harness.page(node, "/status/");
    },
    plant: killServer("refused", 2),
  },
  legacyUploadRow("upload-new", "upload appends by default", [], false, 0, true),
  legacyUploadRow("upload-replace", "upload replaces with --replace", ["--replace"], true, 0, true),
  legacyUploadRow(
    "upload-conflict",
    "upload exits with status 1 when a different image exists",
    [],
    true,
    1,
    false,
  ),
  legacyUploadRow(
    "upload-no-fail-on-conflict",
    "upload -x succeeds without changes when a different image exists",
    ["-x"],
    true,
    0,
    false,
  ),
  {
    id: "client-version",
    title: "--version and --help exit with status 0",
    cluster: "s",
    async run(harness) {
      await harness.checkpoint("begun");
      for (const word of ["--version", "--help"]) {
        const ended = await harness.client(harness.faultInjected ? "--no-such-option" : word, [], [], {
          key: null,
        }).ended;
        harness.expectStatus(ended, 0);
        expectTrue(`${word} says something`, `${ended.stdout}${ended.stderr}`.trim() !== "");
      }
    },
    plant: faultHandledByRow("begun", "an unknown option is passed", /the client exited with/),
  },
];
