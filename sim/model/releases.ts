/** The documented rules on releases: images that differ only in their manifest and in the files that it lists. */
import { getOrCreate } from "../invariants/tables.ts";
import { changedEntries, type Content } from "../world/disk/content/generated-trees.ts";
import { imageOf } from "./facts.ts";
import type { Model } from "./model.ts";

const MANIFEST = ".ciruela-retain";
const LISTED = /^\.ciruela-retain\/(?:latest|since-\d+)\/(.*)$/s;
const ownFiles = new WeakMap<Content, Content>();

export function hasManifest(content: Content | null): boolean {
  return content?.has(MANIFEST) === true;
}

/** Returns the build of an image, without directories. */
export function ownFilesOf(content: Content): Content {
  return getOrCreate(ownFiles, content, () => {
    const files = [...content].filter(([, { kind }]) => kind !== "directory");
    const listed = new Set(files.map(([path]) => LISTED.exec(path)?.[1]));
    return new Map(files.filter(([path]) => !path.startsWith(`${MANIFEST}/`) && !listed.has(path)));
  });
}

/** An image without a manifest is a release of its own, unless an image with a manifest has the same build. */
export function isSameRelease(model: Model, path: string, a: string | null, b: string | null): boolean {
  if (a === null || b === null) return false;
  if (a === b) return true;
  const [one, other] = [model.contentOf(path, a), model.contentOf(path, b)];
  if (one === null || other === null || !(hasManifest(one) || hasManifest(other))) return false;
  const [own, others] = [ownFilesOf(one), ownFilesOf(other)];
  return own.size === others.size && changedEntries(own, others).size === 0;
}

/** Returns the image, and the images of its release that a server served directly before it last switched to it. */
export function servedWith(model: Model, host: string, path: string, image: string): readonly string[] {
  const images = model.replica(host, path).history.map(({ tree }) => imageOf(tree));
  const before = images.slice(0, Math.max(0, images.lastIndexOf(image)));
  const start = before.findLastIndex((each) => !isSameRelease(model, path, each, image)) + 1;
  return [...before.slice(start).flatMap((each) => each ?? []), image];
}
