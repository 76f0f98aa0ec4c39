/** The documented rules on what a systemd service must run, as functions of the model's state. */
import type { UnitRules } from "../scenarios/script/unit-rules.ts";
import { imageOf } from "./facts.ts";
import type { Model } from "./model.ts";
import { isSameRelease } from "./releases.ts";
import { listsContent } from "./rollouts.ts";
import type { Load } from "./unit-record.ts";

/** Returns true if a unit that loads the server's present trees crashes. */
export function crashesUnits(model: Model, host: string, { crashes, needsFiles }: UnitRules): boolean {
  const contents = [...model.host(host).replicas].flatMap(([path, { tree }]) =>
    tree.kind === "image" ? (model.contentOf(path, tree.image) ?? []) : [],
  );
  return contents.length === 0 ? needsFiles === true : contents.some((each) => listsContent(crashes, each));
}

/** Returns true if a load has the release that an image belongs to. */
export function hasLoaded(model: Model, { images }: Load, path: string, image: string): boolean {
  return isSameRelease(model, path, images.get(path) ?? null, image);
}

/** Returns true if a load has found no version at the path, because another program had just deleted the image's tree. */
export function hasMissedDeletedTree(
  model: Model,
  host: string,
  load: Load,
  path: string,
  image: string,
): boolean {
  const images = model
    .replica(host, path)
    .history.flatMap(({ at, tree }) => (at <= load.at ? [imageOf(tree)] : []));
  const last = images.findLast((each) => each !== null) ?? null;
  return images.at(-1) === null && isSameRelease(model, path, last, image);
}
