/**
 * Interop rows in which a version is stopped or superseded while a server is still downloading it. 0.6.12 cannot cancel
 * a download, so these rows take minutes with it.
 */
import { appendFileSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { pause } from "../../rig/process.ts";
import { killed, removed } from "./faults.ts";
import { RawClient } from "./raw-client.ts";
import { client, type Row } from "./row.ts";
import type { Scene } from "./scene.ts";
import { noise, tree } from "./tree.ts";
import { site } from "./trees.ts";
import { same } from "./wrong.ts";

const PATH = "/site/current";
const BEFORE = site("one");
/** Must exceed the 120 s after its last block at which 0.6.12 abandons a download. */
const STOP_DEADLINE = "170s";
/**
 * Long enough for several gossip rounds, in which 0.6.12 compares our new digest. It then ignores that digest for five
 * minutes.
 */
const RECONCILE_MS = 3_000;

async function downloadAt(
  scene: Scene,
  node: number,
): Promise<Readonly<Record<string, unknown>> | undefined> {
  const page = (await scene.page(node, "/downloading/")) as Record<string, Record<string, unknown>>;
  return page[PATH];
}

/**
 * Stops a release while server 1 holds it in its check hook and serves it so slowly that server 2 is still downloading.
 */
async function stopsRelease(scene: Scene): Promise<void> {
  await scene.startWithImage(PATH, BEFORE);
  const settings = `${scene.configOf(1)}/server.yaml`;
  appendFileSync(settings, "");
  const usual = readFileSync(settings);
  appendFileSync(settings, "check: [sleep, '50']\nupload-rate: 200kB\n");
  await reload(scene, 1);
  const stopped = tree({ "/large": noise("stopped", 8_000_000) });
  const uploader = await RawClient.connect(scene, 1);
  same("the upload", await uploader.upload("ReplaceDir", { path: PATH, content: stopped }), null);
  await scene.until("server 1 checks the version, and server 2 has its index", async () => {
    const [checking, downloading] = [await downloadAt(scene, 1), await downloadAt(scene, 2)];
    return checking?.["is_checked"] === true && (downloading?.["mask"] ?? 0) !== 0 ? null : "not yet";
  });
  uploader.close();
  const stop = scene.client("release", ["stop", "-d", PATH, "-t", STOP_DEADLINE], scene.hosts(1));
  scene.expectStatus(await stop.ended, 0);
  await scene.checkpoint("stopped");
  await scene.waitForImage(PATH, BEFORE);
  if (usual.length === 0) rmSync(settings);
  else writeFileSync(settings, usual);
  await reload(scene, 1);
  for (const content of [site("two"), stopped]) {
    await scene.upload("replace", content, PATH, scene.hosts(1), { options: ["-t", "25s"] });
    await scene.waitForImage(PATH, content);
  }
}

async function reload(scene: Scene, node: number): Promise<void> {
  const reloads = (): number => scene.logOf(node).split('"config_changed"').length;
  const before = reloads();
  process.kill(scene.pidOf(node), "SIGHUP");
  await scene.until(`server ${node} reloads`, () => (reloads() > before ? null : "not yet"));
}

/**
 * Lets server 2 finish downloading a superseded version from its client, and checks that it then gets the newer
 * version.
 */
async function finishesSuperseded(scene: Scene): Promise<void> {
  await scene.startWithImage(PATH, BEFORE);
  const slow = await RawClient.connect(scene, 2);
  slow.holdBlocks();
  const superseded = tree({ "/large": noise("superseded", 500_000) });
  same("the first upload", await slow.upload("ReplaceDir", { path: PATH, content: superseded }), null);
  await scene.until("server 2 requests blocks", () => (slow.count("GetBlock") > 0 ? null : "not yet"));
  const newer = site("two");
  const uploader = await RawClient.connect(scene, 1);
  same("the second upload", await uploader.upload("ReplaceDir", { path: PATH, content: newer }), null);
  await scene.waitForImage(PATH, newer, [1]);
  await pause(RECONCILE_MS);
  slow.releaseBlocks();
  await scene.checkpoint("finishing");
  await scene.waitForImage(PATH, newer);
}

export const STOPS: readonly Row[] = [
  {
    id: "release-stop-in-download",
    title: "release stop succeeds while --other-server is downloading, and later uploads still arrive",
    cluster: "so",
    needs: [...client("release stop"), { role: "server", feature: "hooks" }],
    run: stopsRelease,
    plant: killed("stopped", 2),
  },
  {
    id: "superseded-in-download",
    title: "--other-server finishes a superseded version and then fetches the newer one",
    cluster: "so",
    needs: [{ role: "server", feature: "cancellation of downloads" }],
    run: finishesSuperseded,
    plant: removed("finishing", 1, PATH, "/index.html"),
  },
];
