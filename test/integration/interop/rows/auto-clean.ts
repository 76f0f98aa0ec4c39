/**
 * Interop rows for auto-clean: with identical settings, both implementations must remove, retain and report the same
 * images.
 */
import { writeFileSync } from "node:fs";
import { imagesIn } from "../fixtures/database-files.ts";
import { misconfigure } from "../harness/faults.ts";
import { imageOf } from "../fixtures/reference-index.ts";
import type { RowFault, InteropRow } from "../harness/row.ts";
import type { InteropHarness } from "../harness/interop-harness.ts";
import { sampleSite } from "../fixtures/sample-trees.ts";

/** 0.6.12 checks a directory every 10 to 20 seconds, and our server removes an image on its second pass. */
const CLEANUP_TIMEOUT_MS = 70_000;
const NAMES = ["v1", "v2", "v3", "v4"];

function settings(harness: InteropHarness, keepList: boolean, keep = 2): string {
  const lines = [
    "auto-clean: true",
    `keep-min-directories: ${keep}`,
    `keep-max-directories: ${keep}`,
    "keep-recent: 1s",
    ...(keepList ? [`keep-list-file: ${harness.path("keep")}`] : []),
  ];
  return lines.map((line) => `${line}\n`).join("");
}

/** Builds a row that uploads four versions and expects the same two to remain on both servers. */
function cleanupRow(
  id: string,
  title: string,
  keepList: boolean,
  retained: readonly string[],
  extraCheck: (harness: InteropHarness) => Promise<void>,
  plant: RowFault,
): InteropRow {
  return {
    id,
    title,
    cluster: "so",
    async run(harness) {
      writeFileSync(harness.path("keep"), "# for the archive\nv1\n");
      harness.setupAll((setup) => (setup.directories = { site: { more: settings(harness, keepList) } }));
      await harness.startAll();
      for (const name of NAMES)
        await harness.upload("append", sampleSite(name), `/site/${name}`, harness.hosts(1));
      for (const name of retained) await harness.waitForImage(`/site/${name}`, sampleSite(name));
      await harness.checkpoint("uploaded");
      for (const node of harness.all)
        await harness.until(
          `server ${node} has only ${retained.join(", ")}`,
          () => {
            const found = imagesIn(harness.rootOf(node)).join();
            return found === retained.join() ? null : `it has ${found}`;
          },
          harness.faultInjected ? CLEANUP_TIMEOUT_MS / 2 : CLEANUP_TIMEOUT_MS,
        );
      await harness.checkpoint("cleaned");
      await extraCheck(harness);
      for (const name of retained) await harness.waitForImage(`/site/${name}`, sampleSite(name));
    },
    plant,
  };
}

/** Waits until a status page of each server lists the removed image as `[vpath, image id]`. */
async function waitForRemovalOnPage(
  harness: InteropHarness,
  page: string,
  nodes: readonly number[],
): Promise<void> {
  const entry = JSON.stringify(["/site/v2", imageOf(sampleSite("v2")).id]);
  for (const node of nodes)
    await harness.until(`${page} of server ${node} lists the removal`, async () => {
      const text = JSON.stringify(await harness.page(node, page));
      return text.includes(entry) ? null : `it shows ${text.slice(0, 300)}`;
    });
}

const noExtraCheck = () => Promise.resolve();

export const AUTO_CLEAN_ROWS: readonly InteropRow[] = [
  cleanupRow(
    "clean-oldest",
    "both implementations remove the oldest images, and neither brings them back",
    false,
    ["v3", "v4"],
    noExtraCheck,
    {
      ...misconfigure(
        "server 2 retains three images",
        (harness) => (harness.setup(2).directories = { site: { more: settings(harness, false, 3) } }),
        /server 2 has only v3, v4: it has v2,v3,v4/,
      ),
    },
  ),
  cleanupRow(
    "clean-keep-list",
    "an image on the keep list is retained and counts towards the minimum",
    true,
    ["v1", "v4"],
    noExtraCheck,
    misconfigure(
      "server 1 has no keep list",
      (harness) => (harness.setup(1).directories = { site: { more: settings(harness, false) } }),
      /server 1 has only v1, v4: it has v3,v4/,
    ),
  ),
  cleanupRow(
    "page-deleted",
    "/deleted/ lists the images that this server removed",
    false,
    ["v3", "v4"],
    (harness) => waitForRemovalOnPage(harness, "/deleted/", harness.all),
    {
      at: "cleaned",
      what: "server 2 restarts and forgets its removals",
      async act(harness) {
        await harness.stop(2);
        await harness.start(2);
      },
      expectedError: /\/deleted\/ of server 2 lists the removal: it shows \[\]/,
    },
  ),
];
