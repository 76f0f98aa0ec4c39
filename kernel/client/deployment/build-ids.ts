/**
 * Maps images to the IDs of their builds, which are the IDs that people see.
 *
 * With `retain`, one build is live as several images, which also differ between paths and over time. Its ID is that of its
 * release (`core/model/release.ts`): the hash of its own files. It is therefore the same in a dry run, after a promotion
 * and after a rollback, and equals the image ID without `retain`. For a listed version, use `releaseIdOf`.
 */
import type { IndexBody } from "../../core/index/builder.ts";
import type { PackedIndex } from "../../core/index/packed.ts";
import { ownTreeOf, readManifest } from "../../core/index/retain-manifest.ts";
import type { ImageId } from "../../core/model/ids.ts";
import type { RecordLog } from "../../reconciliation/record-log.ts";
import type { SurveyedServer } from "../survey/state.ts";
import { imageIdOf } from "./retain/retain-plan.ts";
import { servedImageOf } from "../survey/release-history.ts";

/** The build of each image that a command has seen, by image ID. An index is hashed only if its build's ID is needed. */
export type BuildIds = Map<string, ImageId | PackedIndex>;

/** A scanned build has its ID already, and is not hashed again. */
export function buildIdOfTree(tree: IndexBody | PackedIndex): ImageId {
  const own = ownTreeOf(tree);
  return own === tree && "image" in tree ? tree.image : imageIdOf(own);
}

export function recordIndex(builds: BuildIds, index: PackedIndex): void {
  if (!builds.has(index.image) && readManifest(index) !== null) builds.set(index.image, index);
}

export function recordSurvey(builds: BuildIds, servers: readonly SurveyedServer[]): void {
  for (const { versions, missing, holdings } of servers)
    for (const { image, release } of [...(versions ?? []), ...(missing ? [missing] : []), ...holdings])
      if (release !== undefined) builds.set(image, release.id);
}

/** Adds the images that no server keeps. The record of each names its build, or else the image whose build it has. */
export function recordLog(builds: BuildIds, log: RecordLog): void {
  for (const { image, base, step } of log.entries.flatMap(({ records }) =>
    records.map(({ statement }) => statement),
  )) {
    const build = step?.live.id ?? (base && buildIdOf(builds, base));
    if (image !== undefined && build !== undefined && !builds.has(image)) builds.set(image, build);
  }
}

/** Returns the image's own ID if its build is unknown, as with servers that do not report releases. */
export function buildIdOf<Id extends string>(builds: BuildIds | undefined, image: Id): Id | ImageId {
  const known = builds?.get(image) ?? image;
  if (typeof known === "string") return known;
  const id = buildIdOfTree(known);
  builds?.set(image, id);
  return id;
}

/** Returns true if a download only adds assets to a build that is live, so that its ID would name the wrong build. */
export function isAddingAssets(
  servers: readonly SurveyedServer[],
  image: ImageId,
  builds: BuildIds = new Map(),
): boolean {
  recordSurvey(builds, servers);
  const served = servers.flatMap((server) => servedImageOf(server) ?? []);
  return !served.includes(image) && served.some((each) => buildIdOf(builds, each) === builds.get(image));
}
