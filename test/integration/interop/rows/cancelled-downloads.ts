/**
 * Interop rows in which a version is stopped or superseded while a server is still downloading it. 0.6.12 cannot cancel
 * a download, so these rows take minutes with it.
 */
import { appendFileSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { pause } from "../../../support/rig/child-processes.ts";
import { killServer, removeImageFile } from "../harness/faults.ts";
import { RawClient } from "../harness/raw-client.ts";
import { requiresOfClient, type InteropRow } from "../harness/row.ts";
import type { InteropHarness } from "../harness/interop-harness.ts";
import { seededBytes, tree } from "../fixtures/file-tree.ts";
import { sampleSite } from "../fixtures/sample-trees.ts";
import { expectSameJson } from "../harness/assertions.ts";

const PATH = "/site/current";
const BEFORE = sampleSite("one");
/** Must exceed the 120 s after its last block at which 0.6.12 abandons a download. */
const STOP_DEADLINE = "170s";
/**
 * Long enough for several gossip rounds, in which 0.6.12 compares our new digest. It then ignores that digest for five
 * minutes.
 */
const RECONCILE_MS = 3_000;

async function downloadAt(
  harness: InteropHarness,
  node: number,
): Promise<Readonly<Record<string, unknown>> | undefined> {
  const page = (await harness.page(node, "/downloading/")) as Record<string, Record<string, unknown>>;
  return page[PATH];
}

/**
 * Stops a release while server 1 holds it in its check hook and serves it so slowly that server 2 is still downloading.
 */
async function stopReleaseDuringDownload(harness: InteropHarness): Promise<void> {
  await harness.startWithImage(PATH, BEFORE);
  const settings = `${harness.configOf(1)}/server.yaml`;
  appendFileSync(settings, "");
  const originalSettings = readFileSync(settings);
  appendFileSync(settings, "check: [sleep, '50']\nupload-rate: 200kB\n");
  await reload(harness, 1);
  const stopped = tree({ "/large": seededBytes("stopped", 8_000_000) });
  const uploader = await RawClient.connect(harness, 1);
  expectSameJson("the upload", await uploader.upload("ReplaceDir", { path: PATH, content: stopped }), null);
  await harness.until("server 1 checks the version, and server 2 has its index", async () => {
    const [checking, downloading] = [await downloadAt(harness, 1), await downloadAt(harness, 2)];
    return checking?.["is_checked"] === true && (downloading?.["mask"] ?? 0) !== 0 ? null : "not yet";
  });
  uploader.close();
  const stop = harness.client("release", ["stop", "-d", PATH, "-t", STOP_DEADLINE], harness.hosts(1));
  harness.expectStatus(await stop.ended, 0);
  await harness.checkpoint("stopped");
  await harness.waitForImage(PATH, BEFORE);
  if (originalSettings.length === 0) rmSync(settings);
  else writeFileSync(settings, originalSettings);
  await reload(harness, 1);
  for (const content of [sampleSite("two"), stopped]) {
    await harness.upload("replace", content, PATH, harness.hosts(1), { options: ["-t", "25s"] });
    await harness.waitForImage(PATH, content);
  }
}

async function reload(harness: InteropHarness, node: number): Promise<void> {
  const reloads = (): number => harness.logOf(node).split('"config_changed"').length;
  const before = reloads();
  process.kill(harness.pidOf(node), "SIGHUP");
  await harness.until(`server ${node} reloads`, () => (reloads() > before ? null : "not yet"));
}

/**
 * Lets server 2 finish downloading a superseded version from its client, and checks that it then gets the newer
 * version.
 */
async function finishSupersededDownload(harness: InteropHarness): Promise<void> {
  await harness.startWithImage(PATH, BEFORE);
  const slow = await RawClient.connect(harness, 2);
  slow.holdBlocks();
  const superseded = tree({ "/large": seededBytes("superseded", 500_000) });
  expectSameJson(
    "the first upload",
    await slow.upload("ReplaceDir", { path: PATH, content: superseded }),
    null,
  );
  await harness.until("server 2 requests blocks", () => (slow.count("GetBlock") > 0 ? null : "not yet"));
  const newer = sampleSite("two");
  const uploader = await RawClient.connect(harness, 1);
  expectSameJson(
    "the second upload",
    await uploader.upload("ReplaceDir", { path: PATH, content: newer }),
    null,
  );
  await harness.waitForImage(PATH, newer, [1]);
  await pause(RECONCILE_MS);
  slow.releaseBlocks();
  await harness.checkpoint("finishing");
  await harness.waitForImage(PATH, newer);
}

export const CANCELLATION_ROWS: readonly InteropRow[] = [
  {
    id: "release-stop-in-download",
    title: "release stop succeeds while --other-server is downloading, and later uploads still arrive",
    cluster: "so",
    needs: [...requiresOfClient("release stop"), { role: "server", feature: "hooks" }],
    run: stopReleaseDuringDownload,
    plant: killServer("stopped", 2),
  },
  {
    id: "superseded-in-download",
    title: "--other-server finishes a superseded version and then fetches the newer one",
    cluster: "so",
    needs: [{ role: "server", feature: "cancellation of downloads" }],
    run: finishSupersededDownload,
    plant: removeImageFile("finishing", 1, PATH, "/index.html"),
  },
];
