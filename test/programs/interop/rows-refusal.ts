/** Every reason for which a server refuses an upload, from either kind, by hand and through the client. */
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
  /** Committed on each server before. */
  readonly before?: readonly (readonly [string, typeof V1])[];
  readonly asks: (scene: Scene) => readonly Ask[];
  /** The same through the client, where it can be asked for that: words of `sync`. */
  readonly words?: (scene: Scene) => readonly string[] | null;
  readonly strange?: boolean;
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

/** One of each kind, each alone: what it refuses must leave its disk as it was. */
function refused({
  id,
  title,
  reason,
  directories,
  before = [],
  asks,
  words,
  strange = false,
  needs = [],
  plant,
}: Refusal): Row {
  return {
    id,
    title,
    cluster: "so",
    needs,
    async run(scene) {
      scene.apart();
      if (directories !== undefined) scene.setupAll((setup) => (setup.directories = { ...directories }));
      await scene.startAll();
      const key = strange ? scene.stranger : scene.key;
      for (const node of scene.all) {
        for (const [path, content] of before) {
          await scene.upload("append", content, path, scene.hosts(node));
          await scene.haveAll(path, content, [node]);
        }
      }
      await scene.at("there");
      for (const node of scene.all) {
        const stored = storedOn(scene, node);
        const client = await RawClient.connect(scene, node);
        for (const { type, offer } of asks(scene)) {
          const found = await client.upload(type, { key, ...offer });
          same(`${type} of ${offer.path} to server ${node}`, found, reason);
        }
        const asked = words?.(scene) ?? null;
        if (asked !== null) await throughClient(scene, node, asked, key, reason);
        for (const [path, content] of before) await scene.haveAll(path, content, [node]);
        if (!scene.isForeign(scene.setup(node).role))
          same(`the disk of server ${node}`, storedOn(scene, node), stored);
      }
    },
    plant,
  };
}

/** Images, states and indexes. The files of a database itself are counters and notes, which a server writes now and then. */
function storedOn(scene: Scene, node: number): readonly string[] {
  const folders = [
    scene.rootOf(node),
    ...["signatures", "indexes"].map((name) => `${scene.dbOf(node)}/${name}`),
  ];
  return folders.filter((folder) => existsSync(folder)).map((folder) => readTree(folder).digest);
}

/** Our client also names the server, and the keys that it has tried; it prints nothing but objects that were asked for. */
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
    scene.ends(ended, 3);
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
  if (key === scene.stranger)
    holds("it names the key", stderr.includes(key.publicLine.split(" ", 2).join(" ")));
  if (reason !== "dir_is_append_only") return; // objects are the same for every reason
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
    title: "no_config: no directory of that name",
    reason: "no_config",
    asks: () => [append("/nowhere/current"), replace("/nowhere/current"), append("/nowhere/too/deep")],
    words: (scene) =>
      scene.isForeign("client") ? null : ["--replace", `${scene.source(V1)}:/nowhere/current`],
    plant: unless(
      (scene) => (scene.setup(2).directories = { site: {}, nowhere: {} }),
      "it is configured",
      "no_config",
    ),
  }),
  refused({
    id: "reject-level",
    title: "config_level_mismatch: another number of levels",
    reason: "config_level_mismatch",
    asks: () => [append("/site/too/deep"), replace("/site/too/deep")],
    words: (scene) => ["--append", `${scene.source(V1)}:/site/too/deep`],
    plant: unless(
      (scene) => (scene.setup(1).directories = { site: { levels: 2 } }),
      "it has that many",
      "config_level_mismatch",
    ),
  }),
  refused({
    id: "reject-signature",
    title: "signature_mismatch: a key that the server does not have",
    reason: "signature_mismatch",
    asks: () => [append(PATH), replace(PATH)],
    words: (scene) => ["--replace", `${scene.source(V1)}:${PATH}`],
    strange: true,
    plant: {
      at: "there",
      what: "the key is in the file after all",
      act(scene) {
        scene.setup(1).masterKeys = [scene.key, scene.stranger];
        scene.writeConfig(1);
      },
      says: /the client ended with 0|expected "signature_mismatch", found null/, // as soon as the file is read again
    },
  }),
  refused({
    id: "reject-signature-of-other-path",
    title: "signature_mismatch: a signature of another path",
    reason: "signature_mismatch",
    asks: (scene) => [append(PATH, V1, { signedPath: scene.planted ? PATH : "/site/other" })],
    plant: otherwise("there", "it is of this path", says("signature_mismatch")),
  }),
  refused({
    id: "reject-exists",
    title: "already_exists: an append over another image",
    reason: "already_exists",
    before: [[PATH, V1]],
    asks: () => [append(PATH, V2)],
    words: (scene) => ["--append", `${scene.source(V2)}:${PATH}`],
    plant: {
      at: "there",
      what: "it has become the same image meanwhile",
      act: (scene) => scene.upload("replace", V2, PATH, scene.hosts(2)),
      says: says("already_exists"),
    },
  }),
  refused({
    id: "reject-append-only",
    title: "dir_is_append_only: a replace where nothing may be replaced",
    reason: "dir_is_append_only",
    directories: { site: { appendOnly: true } },
    before: [[PATH, V1]],
    asks: () => [replace(PATH, V2), replace("/site/new", V2)],
    words: (scene) => ["--replace", `${scene.source(V2)}:${PATH}`],
    plant: unless(
      (scene) => (scene.setup(2).directories = { site: {} }),
      "one of them may be replaced",
      "dir_is_append_only",
    ),
  }),
  refused({
    id: "reject-other-than-old",
    title: "replace_doesnt_match_index: another image is there",
    reason: "replace_doesnt_match_index",
    before: [[PATH, V1]],
    asks: () => [replace(PATH, V2, { old: imageOf(V3).id })],
    words: (scene) => ["--replace", `${scene.source(V2)}:${PATH}:${imageOf(V3).id}`],
    plant: {
      at: "there",
      what: "it has become that image meanwhile",
      act: (scene) => scene.upload("replace", V3, PATH, scene.hosts(1)),
      says: says("replace_doesnt_match_index"),
    },
  }),
  refused({
    id: "reject-nothing-to-match",
    title: "replace_doesnt_match_index: nothing is there",
    reason: "replace_doesnt_match_index",
    needs: servers("old_image as a condition where nothing is"),
    asks: () => [replace(PATH, V2, { old: imageOf(V1).id })],
    words: (scene) => ["--replace", `${scene.source(V2)}:${PATH}:${imageOf(V1).id}`],
    plant: {
      at: "there",
      what: "that image is there",
      act: (scene) => scene.upload("append", V1, PATH, scene.hosts(1)),
      says: says("replace_doesnt_match_index"),
    },
  }),
  refused({
    id: "reject-older",
    title: "older_than_present: a replace signed before what is there",
    reason: "older_than_present",
    needs: servers("a comparison of timestamps"),
    before: [[PATH, V1]],
    asks: (scene) => [replace(PATH, V2, { timestamp: scene.planted ? Date.now() : 1_600_000_000_000 })],
    plant: otherwise("there", "it was signed now", says("older_than_present")),
  }),
  refused({
    id: "reject-future",
    title: "timestamp_in_future: a signature of the day after tomorrow",
    reason: "timestamp_in_future",
    needs: servers("a limit to the future"),
    asks: (scene) => [
      append(PATH, V2, { timestamp: Date.now() + (scene.planted ? 0 : 3 * FIVE_MINUTES_MS) }),
    ],
    plant: otherwise("there", "it is of now", says("timestamp_in_future")),
  }),
  refused({
    id: "reject-reserved-name",
    title: "reserved_name: names that 0.6.12 takes for its own files",
    reason: "reserved_name",
    needs: servers("a check of names"),
    asks: (scene) =>
      (scene.planted ? ["/site/x-new"] : ["/site/.x", "/site/x.new"]).map((path) => append(path)),
    plant: otherwise("there", "the name is no such name", says("reserved_name")),
  }),
  refused({
    id: "reject-long-name",
    title: "name_too_long: a name that leaves no room for what goes around it",
    reason: "name_too_long",
    needs: servers("a check of names"),
    asks: (scene) => [append(`/site/${"n".repeat(scene.planted ? 20 : 250)}`)],
    plant: otherwise("there", "the name is short", says("name_too_long")),
  }),
  {
    id: "reject-during-upload",
    title: "already_uploading_different_version: another image is on its way there",
    cluster: "so",
    async run(scene) {
      scene.apart();
      await scene.startAll();
      for (const node of scene.all) {
        const first = await RawClient.holding(scene, node, { path: PATH, content: V1 });
        const second = await RawClient.connect(scene, node);
        await scene.at("on its way");
        if (scene.planted) await finish(scene, first, node);
        same(
          `append to server ${node}`,
          await second.upload("AppendDir", { path: PATH, content: V2 }),
          "already_uploading_different_version",
        );
        await finish(scene, first, node);
      }
    },
    plant: otherwise("on its way", "it has arrived", says("already_uploading_different_version")),
  },
  {
    id: "reject-other-old-during-upload",
    title: "replace_doesnt_match_index: another image is on its way there",
    cluster: "so",
    async run(scene) {
      scene.apart();
      await scene.startAll();
      for (const node of scene.all) {
        const first = await RawClient.holding(scene, node, { path: PATH, content: V1 });
        const second = await RawClient.connect(scene, node);
        await scene.at("on its way");
        const old = imageOf(scene.planted ? V1 : V3).id;
        same(
          `replace at server ${node}`,
          await second.upload("ReplaceDir", { path: PATH, content: V2, old }),
          "replace_doesnt_match_index",
        );
        await finish(scene, first, node);
      }
    },
    plant: otherwise("on its way", "that image was meant", says("replace_doesnt_match_index")),
  },
  {
    id: "replace-during-upload",
    title: "a newer replace goes before the download that runs",
    cluster: "so",
    needs: servers("replaces that supersede a download"),
    async run(scene) {
      scene.apart();
      await scene.startAll();
      for (const node of scene.all) {
        await RawClient.holding(scene, node, { path: PATH, content: V1 });
        const second = await RawClient.connect(scene, node);
        await scene.at("on its way");
        if (scene.planted) second.shut();
        same("replace", await second.upload("ReplaceDir", { path: PATH, content: V2 }), null);
        await scene.haveAll(PATH, V2, [node]);
      }
    },
    plant: otherwise("on its way", "the newer one gives no block", /server 1 has .*ENOENT/),
  },
];

async function finish(scene: Scene, client: RawClient, node: number): Promise<void> {
  client.open();
  await scene.haveAll(PATH, V1, [node]);
}
