/**
 * Interop rows for auto-clean: with identical settings, both implementations must remove, retain and report the same
 * images.
 */
import { writeFileSync } from "node:fs";
import { imagesIn } from "./disk.ts";
import { configured } from "./faults.ts";
import { imageOf } from "./image.ts";
import type { Plant, Row } from "./row.ts";
import type { Scene } from "./scene.ts";
import { site } from "./trees.ts";

/** 0.6.12 checks a directory every 10 to 20 seconds, and our server removes an image on its second pass. */
const LOOK_MS = 70_000;
const NAMES = ["v1", "v2", "v3", "v4"];

function settings(scene: Scene, keepList: boolean, keep = 2): string {
  const lines = [
    "auto-clean: true",
    `keep-min-directories: ${keep}`,
    `keep-max-directories: ${keep}`,
    "keep-recent: 1s",
    ...(keepList ? [`keep-list-file: ${scene.path("keep")}`] : []),
  ];
  return lines.map((line) => `${line}\n`).join("");
}

/** Builds a row that uploads four versions and expects the same two to remain on both servers. */
function cleans(
  id: string,
  title: string,
  keepList: boolean,
  kept: readonly string[],
  judge: (scene: Scene) => Promise<void>,
  plant: Plant,
): Row {
  return {
    id,
    title,
    cluster: "so",
    async run(scene) {
      writeFileSync(scene.path("keep"), "# for the archive\nv1\n");
      scene.setupAll((setup) => (setup.directories = { site: { more: settings(scene, keepList) } }));
      await scene.startAll();
      for (const name of NAMES) await scene.upload("append", site(name), `/site/${name}`, scene.hosts(1));
      for (const name of kept) await scene.waitForImage(`/site/${name}`, site(name));
      await scene.checkpoint("uploaded");
      for (const node of scene.all)
        await scene.until(
          `server ${node} has ${kept.join(", ")} alone`,
          () => {
            const found = imagesIn(scene.rootOf(node)).join();
            return found === kept.join() ? null : `it has ${found}`;
          },
          scene.faultInjected ? LOOK_MS / 2 : LOOK_MS,
        );
      await scene.checkpoint("cleaned");
      await judge(scene);
      for (const name of kept) await scene.waitForImage(`/site/${name}`, site(name));
    },
    plant,
  };
}

/** Waits until a status page of each server lists the removed image as `[vpath, image id]`. */
async function told(scene: Scene, page: string, nodes: readonly number[]): Promise<void> {
  const entry = JSON.stringify(["/site/v2", imageOf(site("v2")).id]);
  for (const node of nodes)
    await scene.until(`${page} of server ${node} tells of it`, async () => {
      const text = JSON.stringify(await scene.page(node, page));
      return text.includes(entry) ? null : `it shows ${text.slice(0, 300)}`;
    });
}

const nothing = () => Promise.resolve();

export const CLEANUPS: readonly Row[] = [
  cleans(
    "clean-oldest",
    "both implementations remove the oldest images, and neither brings them back",
    false,
    ["v3", "v4"],
    nothing,
    {
      ...configured(
        "server 2 keeps three",
        (scene) => (scene.setup(2).directories = { site: { more: settings(scene, false, 3) } }),
        /server 2 has v3, v4 alone: it has v2,v3,v4/,
      ),
    },
  ),
  cleans(
    "clean-keep-list",
    "an image on the keep list is retained and counts towards the minimum",
    true,
    ["v1", "v4"],
    nothing,
    configured(
      "server 1 has no keep list",
      (scene) => (scene.setup(1).directories = { site: { more: settings(scene, false) } }),
      /server 1 has v1, v4 alone: it has v3,v4/,
    ),
  ),
  cleans(
    "page-deleted",
    "/deleted/ lists the images that this server removed",
    false,
    ["v3", "v4"],
    (scene) => told(scene, "/deleted/", scene.all),
    {
      at: "cleaned",
      what: "server 2 restarts and forgets its removals",
      async act(scene) {
        await scene.stop(2);
        await scene.start(2);
      },
      expectedError: /\/deleted\/ of server 2 tells of it: it shows \[\]/,
    },
  ),
];
