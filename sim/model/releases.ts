/** The documented rules on releases: images that differ only in their manifest and in the files that it lists. */
import { getOrCreate } from "../invariants/tables.ts";
import { changedEntries, type Content } from "../world/disk/content/generated-trees.ts";
import { imageOf } from "./facts.ts";
import type { Model } from "./model.ts";

const MANIFEST = ".ciruela-retain";
const LISTED = /^\.ciruela-retain\/(?:latest|since-\d+)-(.*)$/;
const ownFiles = new WeakMap<Content, Content>();

export function hasManifest(content: Content | null): boolean {
  return content?.has(MANIFEST) === true;
}

/** Returns the key under which a manifest lists a path. This is a stored format, so the model has its own implementation. */
function keyOf(path: string): string {
  const halves = [
    [0x811c9dc5, (hash: number, byte: number) => Math.imul(hash ^ byte, 0x01000193)],
    [0x9e3779b9, (hash: number, byte: number) => Math.imul(hash ^ (hash >>> 15) ^ byte, 0x85ebca6b)],
  ] as const;
  const bytes = Array.from(path, (byte) => byte.charCodeAt(0));
  return halves
    .map(([start, step]) => (bytes.reduce<number>(step, start) >>> 0).toString(36).padStart(7, "0"))
    .join("");
}

/** Returns the build of an image, without directories. */
export function ownFilesOf(content: Content): Content {
  return getOrCreate(ownFiles, content, () => {
    const files = [...content].filter(([, { kind }]) => kind !== "directory");
    const listed = new Set(files.flatMap(([path]) => LISTED.exec(path)?.[1]?.match(/.{14}/g) ?? []));
    return new Map(
      files.filter(([path]) => !path.startsWith(`${MANIFEST}/`) && !listed.has(keyOf(`/${path}`))),
    );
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
  return periodsOfRelease(model, host, path, image).at(-1) ?? [image];
}

/** Returns the result of `servedWith` for each time that the server has switched to the image. */
export function periodsOfRelease(
  model: Model,
  host: string,
  path: string,
  image: string,
): readonly (readonly string[])[] {
  const images = model.replica(host, path).history.map(({ tree }) => imageOf(tree));
  return images.flatMap((served, at) => {
    if (served !== image) return [];
    const before = images.slice(0, at);
    const start = before.findLastIndex((each) => !isSameRelease(model, path, each, image)) + 1;
    return [[...before.slice(start).flatMap((each) => each ?? []), image]];
  });
}
