/**
 * Interop rows for the options of `sync` and of the legacy `upload` command: several sources, several clusters, key
 * selection, and early success.
 */
import { readdirSync, renameSync } from "node:fs";
import { isDeepStrictEqual } from "node:util";
import { resultOf, rowsOf } from "../../rig/rig.ts";
import { configured, flipped, killed, otherwise, removed } from "./faults.ts";
import { client, type Row } from "./row.ts";
import { type Scene, uploadsOf } from "./scene.ts";
import { tree } from "./tree.ts";
import { site } from "./trees.ts";
import { holds, same } from "./wrong.ts";

const V1 = site("one");
const V2 = site("two");
const V3 = site("three");
const PATH = "/site/current";
const SHORT = ["-t", "6s"];

const strangers = (what: string, node: number, says: RegExp) =>
  configured(what, (scene) => (scene.setup(node).masterKeys = [scene.unknownKey]), says);

/** Runs `ciruela upload -d DIR HOST:/PATH...` against both servers. */
async function oldUpload(
  scene: Scene,
  options: readonly string[],
  expected: number,
  content = V1,
): Promise<void> {
  const targets = scene.hosts(...scene.all).map((host) => `${host}:${PATH}`);
  const words = ["-d", scene.source(content), ...options];
  scene.expectStatus(await scene.client("upload", words, targets).ended, expected);
}

function old(
  id: string,
  title: string,
  options: readonly string[],
  before: boolean,
  end: number,
  wins: boolean,
): Row {
  return {
    id,
    title,
    cluster: "so",
    async run(scene) {
      await scene.startAll();
      if (before) {
        await scene.upload("append", V2, PATH, scene.hosts(2));
        await scene.waitForImage(PATH, V2);
      }
      await oldUpload(scene, options, end);
      // Any error gives status 1, but `-x` forgives only a conflict. Success with `-x` therefore confirms the cause.
      if (end === 1) await oldUpload(scene, [...options, "-x"], 0);
      await scene.waitForImage(PATH, wins ? V1 : V2);
      await scene.checkpoint("ended");
      await scene.waitForImage(PATH, wins ? V1 : V2);
    },
    plant: flipped("ended", before ? 1 : 2, PATH, "/index.html"),
  };
}

/** Expects the client to exit with status 1. Our client must also explain the error and send nothing. */
async function isUnusable(scene: Scene, words: readonly string[], says: string): Promise<void> {
  const ended = await scene.client("sync", words, scene.hosts(1)).ended;
  scene.expectStatus(ended, 1);
  if (scene.isForeign("client")) return;
  holds(`the client says ${says}: ${ended.stderr}`, ended.stderr.includes(says));
  same("its stdout, and the images", [ended.stdout, readdirSync(scene.rootOf(1))], ["", []]);
}

/** Uploads eight directories to two clusters, one of which is dead: server 3 is down and server 4 is suspended. */
async function besideDeadCluster(scene: Scene): Promise<void> {
  scene.setupAll((setup, node) => (setup.peers = node < 3 ? [1, 2] : [3, 4]));
  await scene.startAll([1, 2, 4]);
  process.kill(scene.pidOf(4), "SIGSTOP");
  const sent = Array.from(
    { length: 8 },
    (_, at) => [`/site/part-${at}`, tree({ "/file": `${at}` })] as const,
  );
  const words = sent.flatMap(([path, content]) => ["--replace", `${scene.source(content)}:${path}`]);
  const hosts = scene.hosts(1, 2, 3, 4).map((host) => `${host}:${scene.port}`);
  const [good, dead] = [hosts.slice(0, 2), hosts.slice(2)];
  const ended = await scene.client("sync", ["--json", ...words, "-m"], ["--", ...good, "--", ...dead]).ended;
  scene.expectStatus(ended, 3);
  const { ok, partial, status } = resultOf(ended);
  same("the result, and stderr", [ok, partial, status, ended.stderr], [false, true, 3, ""]);
  const told = uploadsOf(ended).map((each) =>
    [each.path, each.cluster, each.ok, each.reason, each.accepted.length > 0, each.received.length].join(),
  );
  const expected = sent.flatMap(([path]) => [
    `${path},${good.join(" ")},true,received,true,2`,
    `${path},${dead.join(" ")},false,unreachable,false,0`,
  ]);
  same("the uploads", told.toSorted(), expected.toSorted());
  const hasRow = (row: object): boolean =>
    rowsOf(ended).some((each) => isDeepStrictEqual({ ...each, ...row }, each));
  holds(
    "a row names the server that is gone",
    hasRow({ type: "error", reason: "unreachable", host: dead[0] }),
  );
  for (const [path, content] of sent) {
    for (const node of [1, 2])
      holds(
        `a row names server ${node}`,
        hasRow({ type: "received", path, machine_id: scene.setup(node).machine }),
      );
    await scene.waitForImage(path, content, [1, 2]);
  }
}

export const SYNCS: readonly Row[] = [
  {
    id: "sync-several-sources",
    title: "sync runs an append, a weak append and a replace in one call",
    cluster: "so",
    async run(scene) {
      await scene.startAll();
      await scene.upload("append", V1, "/site/c", scene.hosts(2));
      const [a, b, c] = [V1, V2, V3].map((each) => scene.source(each));
      const words = [
        "--append",
        `${a}:/site/a`,
        "--append-weak",
        `${b}:/site/b`,
        "--replace",
        `${c}:/site/c`,
      ];
      scene.expectStatus(await scene.client("sync", words, scene.hosts(1)).ended, 0);
      await scene.checkpoint("sent");
      await scene.waitForImage("/site/a", V1);
      await scene.waitForImage("/site/b", V2);
      await scene.waitForImage("/site/c", V3);
    },
    plant: removed("sent", 2, "/site/b", "/data/own"),
  },
  {
    id: "sync-multiple",
    title: "sync -m treats entry points of both implementations as one cluster",
    cluster: "sos",
    async run(scene) {
      await scene.startAll();
      await scene.upload("append", V1, PATH, scene.hosts(1, 2));
      await scene.waitForImage(PATH, V1);
      await scene.checkpoint("sent");
      await scene.waitForImage(PATH, V1);
    },
    plant: flipped("sent", 3, PATH, "/run"),
  },
  {
    id: "sync-two-clusters",
    title: "sync uploads to one cluster of each implementation in one call",
    cluster: "ssoo",
    async run(scene) {
      scene.setupAll((setup, node) => (setup.peers = node < 3 ? [1, 2] : [3, 4]));
      await scene.startAll();
      const upload = ["-m", "--append", `${scene.source(V1)}:${PATH}`];
      scene.expectStatus(
        await scene.client("sync", [...upload, ...SHORT], ["--", ...scene.hosts(1), "--", ...scene.hosts(3)])
          .ended,
        0,
      );
      await scene.waitForImage(PATH, V1);
    },
    plant: strangers("one of the clusters has another key", 3, /the client ended with 3/),
  },
  {
    id: "sync-dead-cluster",
    title: "sync completes on the live cluster when another is dead, and reports each server in JSON",
    cluster: "soso",
    needs: client("--json"),
    run: besideDeadCluster,
    plant: strangers("a server of the live cluster has a different key", 2, /the uploads|the result/),
  },
  {
    id: "sync-unconfigured-neighbour",
    title: "sync skips a server that does not have the base directory",
    cluster: "sos",
    async run(scene) {
      scene.setup(2).directories = { other: {} };
      await scene.startAll();
      await scene.upload("append", V1, PATH, scene.hosts(1, 2, 3));
      await scene.waitForImage(PATH, V1, [1, 3]);
      holds("server 2 has no image", scene.findMismatch(2, PATH, V1) !== null);
    },
    plant: configured(
      "the directory is configured there too",
      (scene) => (scene.setup(2).directories = { site: {} }),
      /server 2 has no image/,
    ),
  },
  {
    id: "sync-early-enough",
    title: "sync succeeds with a fraction of the servers after the early timeout",
    cluster: "sos",
    async run(scene) {
      await scene.startAll();
      await scene.until("server 1 knows of server 3", async () =>
        JSON.stringify(await scene.page(1, "/cluster/configs/")).includes(scene.setup(3).machine)
          ? null
          : "not yet",
      );
      await scene.stop(3);
      const early = ["-e", "2s", "--early-hosts", "1", "--early-fraction", "0.5", "-t", "20s"];
      await scene.checkpoint("one is down");
      await scene.upload("append", V1, PATH, scene.hosts(1, 2), { options: early });
      await scene.waitForImage(PATH, V1, [1, 2]);
    },
    plant: killed("one is down", 2),
  },
  {
    id: "sync-deadline",
    title: "sync fails at the deadline if a server is still missing the image",
    cluster: "so",
    async run(scene) {
      await scene.startAll();
      await scene.until("server 1 knows of server 2", async () =>
        JSON.stringify(await scene.page(1, "/cluster/configs/")).includes(scene.setup(2).machine)
          ? null
          : "not yet",
      );
      await scene.stop(2);
      await scene.checkpoint("one is down");
      scene.expectStatus(await scene.sync("append", V1, PATH, scene.hosts(1), { options: ["-t", "4s"] }), 3);
      await scene.waitForImage(PATH, V1, [1]);
    },
    plant: {
      at: "one is down",
      what: "the stopped server restarts",
      act: (scene) => scene.start(2),
      expectedError: /the client ended with 0/,
    },
  },
  {
    id: "sync-levels",
    title: "sync uploads to a base directory with two levels",
    cluster: "so",
    async run(scene) {
      scene.setupAll((setup) => (setup.directories = { site: { levels: 2 } }));
      await scene.startAll();
      await scene.upload("append", V1, "/site/app/v1", scene.hosts(1), { options: SHORT });
      await scene.upload("append", V2, "/site/app/v2", scene.hosts(2), { options: SHORT });
      await scene.waitForImage("/site/app/v1", V1);
      await scene.waitForImage("/site/app/v2", V2);
    },
    plant: configured(
      "server 1 has one level",
      (scene) => (scene.setup(1).directories = { site: {} }),
      /the client ended with 3/,
    ),
  },
  {
    id: "sync-append-only",
    title: "an append-only directory accepts appends",
    cluster: "so",
    async run(scene) {
      scene.setupAll((setup) => (setup.directories = { site: { appendOnly: true } }));
      await scene.startAll();
      await scene.upload("append", V1, "/site/v1", scene.hosts(1));
      await scene.upload("append", V2, "/site/v2", scene.hosts(2));
      await scene.waitForImage("/site/v1", V1);
      await scene.checkpoint("sent");
      await scene.waitForImage("/site/v2", V2);
    },
    plant: removed("sent", 1, "/site/v2", "/current"),
  },
  {
    id: "key-named",
    title: "a key in upload-keys can upload without being in master.key",
    cluster: "so",
    async run(scene) {
      const writer = scene.newKey("writer");
      scene.setupAll((setup) => {
        setup.directories = { site: { more: "upload-keys: [writers]\n" } };
        setup.namedKeys = { writers: [writer] };
      });
      await scene.startAll();
      await scene.upload("append", V1, PATH, scene.hosts(1), { key: writer, options: SHORT });
      await scene.waitForImage(PATH, V1);
    },
    plant: configured(
      "one server does not name that file",
      (scene) => (scene.setup(1).directories = { site: {} }),
      /the client ended with 3/,
    ),
  },
  {
    id: "key-from-variable",
    title: "sync reads a key from the environment variable that -k names",
    cluster: "so",
    async run(scene) {
      await scene.startAll();
      const words = ["-k", "DEPLOY_KEY", "--append", `${scene.source(V1)}:${PATH}`, ...SHORT];
      const env = { DEPLOY_KEY: scene.key.privateText };
      scene.expectStatus(await scene.client("sync", words, scene.hosts(1), { key: null, env }).ended, 0);
      await scene.waitForImage(PATH, V1);
    },
    plant: strangers("the servers have another key", 1, /the client ended with 3/),
  },
  {
    id: "key-by-default",
    title: "sync uses CIRUELA_KEY when neither -i nor -k is given",
    cluster: "so",
    async run(scene) {
      await scene.startAll();
      const words = ["--append", `${scene.source(V1)}:${PATH}`, ...SHORT];
      const env = { CIRUELA_KEY: scene.key.privateText };
      scene.expectStatus(await scene.client("sync", words, scene.hosts(2), { key: null, env }).ended, 0);
      await scene.waitForImage(PATH, V1);
    },
    plant: strangers("the servers have another key", 2, /the client ended with 3/),
  },
  {
    id: "key-two",
    title: "an upload signed by two keys succeeds if one of them is authorised",
    cluster: "so",
    async run(scene) {
      await scene.startAll();
      const words = ["-i", scene.unknownKey.file, "--append", `${scene.source(V1)}:${PATH}`, ...SHORT];
      scene.expectStatus(await scene.client("sync", words, scene.hosts(1)).ended, 0);
      await scene.waitForImage(PATH, V1);
    },
    plant: configured(
      "no server has either key",
      (scene) => scene.setupAll((setup) => (setup.masterKeys = [scene.newKey("third")])),
      /the client ended with 3/,
    ),
  },
  {
    id: "key-missing",
    title: "sync exits with status 2 and sends nothing when the key file is missing",
    cluster: "s",
    async run(scene) {
      await scene.startAll();
      const words = ["-i", scene.path("no-such-key"), "--append", `${scene.source(V1)}:${PATH}`, ...SHORT];
      await scene.checkpoint("asked");
      scene.expectStatus(await scene.client("sync", words, scene.hosts(1), { key: null }).ended, 2);
      holds("nothing was uploaded", scene.findMismatch(1, PATH, V1) !== null);
    },
    plant: {
      at: "asked",
      what: "the key file exists",
      act: (scene) => void scene.newKey("no-such-key"),
      expectedError: /the client ended with 3/,
    },
  },
  {
    id: "source-missing",
    title: "sync exits with status 1 when the source is missing",
    cluster: "s",
    async run(scene) {
      await scene.startAll();
      const source = scene.source(V1);
      await scene.checkpoint("scanned");
      const words = ["--append", `${source}-gone:${PATH}`, ...SHORT];
      await isUnusable(scene, words, `${source}-gone`);
    },
    plant: {
      at: "scanned",
      what: "the source exists",
      act: (scene) => renameSync(scene.path("source-1"), scene.path("source-1-gone")),
      expectedError: /the client ended with 0/,
    },
  },
  {
    id: "destination-wrong",
    title: "sync exits with status 1 for an invalid destination, and the servers keep running",
    cluster: "so",
    async run(scene) {
      await scene.startAll();
      const wrongs = [
        ["/", '"/"'],
        ["/site/../etc", "/site/../etc"],
        ["/site/.well-known/v1", '"/site/.well-known/v1" cannot be used: a path component starts with a dot'],
      ] as const;
      for (const [path, says] of wrongs.slice(0, scene.isForeign("client") ? 1 : undefined))
        await isUnusable(scene, ["--append", `${scene.source(V1)}:${path}`, ...SHORT], says);
      await scene.checkpoint("refused");
      for (const node of scene.all) await scene.page(node, "/status/");
    },
    plant: killed("refused", 2),
  },
  old("upload-new", "upload appends by default", [], false, 0, true),
  old("upload-replace", "upload replaces with --replace", ["--replace"], true, 0, true),
  old("upload-conflict", "upload exits with status 1 when a different image exists", [], true, 1, false),
  old(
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
    async run(scene) {
      await scene.checkpoint("begun");
      for (const word of ["--version", "--help"]) {
        const ended = await scene.client(scene.faultInjected ? "--no-such-option" : word, [], [], { key: null })
          .ended;
        scene.expectStatus(ended, 0);
        holds(`${word} says something`, `${ended.stdout}${ended.stderr}`.trim() !== "");
      }
    },
    plant: otherwise("begun", "an unknown option is passed", /the client ended with/),
  },
];
