/**
 * Interop rows for every reason that a server can give for rejecting an upload. Each is tested on both implementations,
 * with raw requests and through the client.
 */
import { existsSync } from "node:fs";
import { readTree } from "../../../adapters/demo/tree.ts";
import type { Ended } from "../../rig/process.ts";
import { rowsOf } from "../../rig/rig.ts";
import { configured, otherwise } from "./faults.ts";
import { imageOf, type Key } from "./image.ts";
import { type Offer, RawClient } from "./raw-client.ts";
import { type Need, type Plant, type Row, servers } from "./row.ts";
import type { DirectoryOptions } from "../../rig/server.ts";
import type { Scene } from "./scene.ts";
import { site } from "./trees.ts";
import { holds, same } from "./wrong.ts";

const PATH = "/site/current";
const [V1, V2, V3] = [site("one"), site("two"), site("three")];
const FIVE_MINUTES_MS = 300_000;

type Ask = {
  readonly type: "AppendDir" | "ReplaceDir";
  readonly offer: Offer;
};
type Refusal = {
  readonly id: string;
  readonly title: string;
  readonly reason: string;
  readonly directories?: Record<string, DirectoryOptions>;
  /** Images that are committed on each server beforehand. */
  readonly before?: readonly (readonly [string, typeof V1])[];
  readonly attempts: (scene: Scene) => readonly Ask[];
  /** Returns the `sync` arguments that provoke the same rejection, or null if the client cannot provoke it. */
  readonly syncArgs?: (scene: Scene) => readonly string[] | null;
  readonly useUnknownKey?: boolean;
  readonly needs?: readonly Need[];
  readonly plant: Plant;
};

const append = (path: string, content = V1, more: Partial<Offer> = {}): Ask => ({
  type: "AppendDir",
  offer: { path, content, ...more },
});
const replace = (path: string, content = V1, more: Partial<Offer> = {}): Ask => ({
  type: "ReplaceDir",
  offer: { path, content, ...more },
});

/** Builds a row with one isolated server of each implementation. A rejected upload must leave the disk unchanged. */
function refused({
  id,
  title,
  reason,
  directories,
  before = [],
  attempts: asks,
  syncArgs: words,
  useUnknownKey: strange = false,
  needs = [],
  plant,
}: Refusal): Row {
  return {
    id,
    title,
    cluster: "so",
    needs,
    async run(scene) {
      scene.isolateServers();
      if (directories !== undefined) scene.setupAll((setup) => (setup.directories = { ...directories }));
      await scene.startAll();
      const key = strange ? scene.unknownKey : scene.key;
      for (const node of scene.all) {
        for (const [path, content] of before) {
          await scene.upload("append", content, path, scene.hosts(node));
          await scene.waitForImage(path, content, [node]);
        }
      }
      await scene.checkpoint("there");
      for (const node of scene.all) {
        const stored = storedOn(scene, node);
        const client = await RawClient.connect(scene, node);
        for (const { type, offer } of asks(scene)) {
          const found = await client.upload(type, { key, ...offer });
          same(`${type} of ${offer.path} to server ${node}`, found, reason);
        }
        const asked = words?.(scene) ?? null;
        if (asked !== null) await throughClient(scene, node, asked, key, reason);
        for (const [path, content] of before) await scene.waitForImage(path, content, [node]);
        if (!scene.isForeign(scene.setup(node).role))
          same(`the disk of server ${node}`, storedOn(scene, node), stored);
      }
    },
    plant,
  };
}

/**
 * Returns digests of a server's images, states and indexes. It skips the other database files, such as counters, which
 * the server rewrites periodically.
 */
function storedOn(scene: Scene, node: number): readonly string[] {
  const folders = [
    scene.rootOf(node),
    ...["signatures", "indexes"].map((name) => `${scene.dbOf(node)}/${name}`),
  ];
  return folders.filter((folder) => existsSync(folder)).map((folder) => readTree(folder).digest);
}

/**
 * Checks a rejection through the client. Our client must also name the server and the keys that it tried, and keep
 * stdout empty without `--json`.
 */
async function throughClient(
  scene: Scene,
  node: number,
  words: readonly string[],
  key: Key,
  reason: string,
): Promise<void> {
  const sync = async (...more: readonly string[]): Promise<Ended> => {
    const ended = await scene.client(
      "sync",
      [...words, "-t", scene.isForeign("client") ? "5s" : "20s", ...more],
      scene.hosts(node),
      { key },
    ).ended;
    scene.expectStatus(ended, 3);
    return ended;
  };
  const { stdout, stderr } = await sync();
  holds(`the client says ${reason}`, `${stdout}${stderr}`.includes(reason));
  if (scene.isForeign("client")) return;
  same("its stdout", stdout, "");
  const isNamed = stderr
    .split("\n")
    .some((line) => line.includes(reason) && line.includes(scene.addressOf(node)));
  holds(`it names the server: ${stderr}`, isNamed);
  if (key === scene.unknownKey)
    holds("it names the key", stderr.includes(key.publicLine.split(" ", 2).join(" ")));
  if (reason !== "dir_is_append_only") return; // The JSON output has the same shape for every reason.
  const rows = rowsOf(await sync("--json"));
  const rejected = rows.find(({ type }) => type === "rejected");
  same(
    "its objects",
    [rejected?.["path"], rejected?.["reason"], rows.at(-1)?.["type"]],
    [PATH, reason, "result"],
  );
}

const says = (reason: string) => new RegExp(`expected "${reason}", found (?!"${reason}")`);
const unless = (change: (scene: Scene) => void, what: string, reason: string) =>
  configured(what, change, says(reason));

export const REFUSALS: readonly Row[] = [
  refused({
    id: "reject-no-config",
    title: "no_config: the base directory is not configured",
    reason: "no_config",
    attempts: () => [append("/nowhere/current"), replace("/nowhere/current"), append("/nowhere/too/deep")],
    syncArgs: (scene) =>
      scene.isForeign("client") ? null : ["--replace", `${scene.source(V1)}:/nowhere/current`],
    plant: unless(
      (scene) => (scene.setup(2).directories = { site: {}, nowhere: {} }),
      "the base directory is configured",
      "no_config",
    ),
  }),
  refused({
    id: "reject-level",
    title: "config_level_mismatch: the path has the wrong depth",
    reason: "config_level_mismatch",
    attempts: () => [append("/site/too/deep"), replace("/site/too/deep")],
    syncArgs: (scene) => ["--append", `${scene.source(V1)}:/site/too/deep`],
    plant: unless(
      (scene) => (scene.setup(1).directories = { site: { levels: 2 } }),
      "the base directory has that depth",
      "config_level_mismatch",
    ),
  }),
  refused({
    id: "reject-signature",
    title: "signature_mismatch: a key that the server does not have",
    reason: "signature_mismatch",
    attempts: () => [append(PATH), replace(PATH)],
    syncArgs: (scene) => ["--replace", `${scene.source(V1)}:${PATH}`],
    useUnknownKey: true,
    plant: {
      at: "there",
      what: "the key is in the file after all",
      act(scene) {
        scene.setup(1).masterKeys = [scene.key, scene.unknownKey];
        scene.writeConfig(1);
      },
      // Either message is possible, depending on when the server rereads the file.
      expectedError: /the client ended with 0|expected "signature_mismatch", found null/,
    },
  }),
  refused({
    id: "reject-signature-of-other-path",
    title: "signature_mismatch: the signature is for a different path",
    reason: "signature_mismatch",
    attempts: (scene) => [append(PATH, V1, { signedPath: scene.faultInjected ? PATH : "/site/other" })],
    plant: otherwise("there", "the signature is for this path", says("signature_mismatch")),
  }),
  refused({
    id: "reject-exists",
    title: "already_exists: an append over another image",
    reason: "already_exists",
    before: [[PATH, V1]],
    attempts: () => [append(PATH, V2)],
    syncArgs: (scene) => ["--append", `${scene.source(V2)}:${PATH}`],
    plant: {
      at: "there",
      what: "it has become the same image meanwhile",
      act: (scene) => scene.upload("replace", V2, PATH, scene.hosts(2)),
      expectedError: says("already_exists"),
    },
  }),
  refused({
    id: "reject-append-only",
    title: "dir_is_append_only: a replace in an append-only directory",
    reason: "dir_is_append_only",
    directories: { site: { appendOnly: true } },
    before: [[PATH, V1]],
    attempts: () => [replace(PATH, V2), replace("/site/new", V2)],
    syncArgs: (scene) => ["--replace", `${scene.source(V2)}:${PATH}`],
    plant: unless(
      (scene) => (scene.setup(2).directories = { site: {} }),
      "one server's directory is not append-only",
      "dir_is_append_only",
    ),
  }),
  refused({
    id: "reject-other-than-old",
    title: "replace_doesnt_match_index: the current image is not the expected one",
    reason: "replace_doesnt_match_index",
    before: [[PATH, V1]],
    attempts: () => [replace(PATH, V2, { old: imageOf(V3).id })],
    syncArgs: (scene) => ["--replace", `${scene.source(V2)}:${PATH}:${imageOf(V3).id}`],
    plant: {
      at: "there",
      what: "it has become that image meanwhile",
      act: (scene) => scene.upload("replace", V3, PATH, scene.hosts(1)),
      expectedError: says("replace_doesnt_match_index"),
    },
  }),
  refused({
    id: "reject-nothing-to-match",
    title: "replace_doesnt_match_index: the path has no image",
    reason: "replace_doesnt_match_index",
    needs: servers("old_image as a condition where nothing is"),
    attempts: () => [replace(PATH, V2, { old: imageOf(V1).id })],
    syncArgs: (scene) => ["--replace", `${scene.source(V2)}:${PATH}:${imageOf(V1).id}`],
    plant: {
      at: "there",
      what: "that image is there",
      act: (scene) => scene.upload("append", V1, PATH, scene.hosts(1)),
      expectedError: says("replace_doesnt_match_index"),
    },
  }),
  refused({
    id: "reject-older",
    title: "older_than_present: a replace signed earlier than the current version",
    reason: "older_than_present",
    needs: servers("a comparison of timestamps"),
    before: [[PATH, V1]],
    attempts: (scene) => [replace(PATH, V2, { timestamp: scene.faultInjected ? Date.now() : 1_600_000_000_000 })],
    plant: otherwise("there", "it was signed now", says("older_than_present")),
  }),
  refused({
    id: "reject-future",
    title: "timestamp_in_future: a signature dated 15 minutes ahead",
    reason: "timestamp_in_future",
    needs: servers("a limit to the future"),
    attempts: (scene) => [
      append(PATH, V2, { timestamp: Date.now() + (scene.faultInjected ? 0 : 3 * FIVE_MINUTES_MS) }),
    ],
    plant: otherwise("there", "the timestamp is current", says("timestamp_in_future")),
  }),
  refused({
    id: "reject-reserved-name",
    title: "reserved_name: a name that 0.6.12 uses for its own files",
    reason: "reserved_name",
    needs: servers("a check of names"),
    attempts: (scene) =>
      (scene.faultInjected ? ["/site/x-new"] : ["/site/.x", "/site/x.new"]).map((path) => append(path)),
    plant: otherwise("there", "the name is not reserved", says("reserved_name")),
  }),
  refused({
    id: "reject-long-name",
    title: "name_too_long: a name too long to take the prefixes and suffixes of related files",
    reason: "name_too_long",
    needs: servers("a check of names"),
    attempts: (scene) => [append(`/site/${"n".repeat(scene.faultInjected ? 20 : 250)}`)],
    plant: otherwise("there", "the name is short", says("name_too_long")),
  }),
  {
    id: "reject-during-upload",
    title: "already_uploading_different_version: a different image is being downloaded",
    cluster: "so",
    async run(scene) {
      scene.isolateServers();
      await scene.startAll();
      for (const node of scene.all) {
        const first = await RawClient.startStalledAppend(scene, node, { path: PATH, content: V1 });
        const second = await RawClient.connect(scene, node);
        await scene.checkpoint("downloading");
        if (scene.faultInjected) await finish(scene, first, node);
        same(
          `append to server ${node}`,
          await second.upload("AppendDir", { path: PATH, content: V2 }),
          "already_uploading_different_version",
        );
        await finish(scene, first, node);
      }
    },
    plant: otherwise(
      "downloading",
      "the first download has finished",
      says("already_uploading_different_version"),
    ),
  },
  {
    id: "reject-other-old-during-upload",
    title: "replace_doesnt_match_index: a different image is being downloaded",
    cluster: "so",
    async run(scene) {
      scene.isolateServers();
      await scene.startAll();
      for (const node of scene.all) {
        const first = await RawClient.startStalledAppend(scene, node, { path: PATH, content: V1 });
        const second = await RawClient.connect(scene, node);
        await scene.checkpoint("downloading");
        const old = imageOf(scene.faultInjected ? V1 : V3).id;
        same(
          `replace at server ${node}`,
          await second.upload("ReplaceDir", { path: PATH, content: V2, old }),
          "replace_doesnt_match_index",
        );
        await finish(scene, first, node);
      }
    },
    plant: otherwise("downloading", "the condition names that image", says("replace_doesnt_match_index")),
  },
  {
    id: "replace-during-upload",
    title: "a newer replace supersedes a download in progress",
    cluster: "so",
    needs: servers("replaces that supersede a download"),
    async run(scene) {
      scene.isolateServers();
      await scene.startAll();
      for (const node of scene.all) {
        await RawClient.startStalledAppend(scene, node, { path: PATH, content: V1 });
        const second = await RawClient.connect(scene, node);
        await scene.checkpoint("downloading");
        if (scene.faultInjected) second.holdBlocks();
        same("replace", await second.upload("ReplaceDir", { path: PATH, content: V2 }), null);
        await scene.waitForImage(PATH, V2, [node]);
      }
    },
    plant: otherwise("downloading", "the newer upload withholds its blocks", /server 1 has .*ENOENT/),
  },
];

async function finish(scene: Scene, client: RawClient, node: number): Promise<void> {
  client.releaseBlocks();
  await scene.waitForImage(PATH, V1, [node]);
}
