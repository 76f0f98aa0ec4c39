/**
 * Resolves the arguments of `rollback --from` and `--to`, each an image ID or a commit.
 *
 * The history suffices for the usual case. The log is read only otherwise, because it can be large. It also knows the commit of a
 * version that is still arriving, and every commit that has deployed the same files.
 */
import type { ImageId } from "../../../core/model/ids.ts";
import type { BuildRef } from "../../../core/model/origin.ts";
import type { UpdateRoutine } from "../../update/routine.ts";
import { buildIdOf, type BuildIds, recordSurvey } from "../build-ids.ts";
import { findRelease, type HistoryRefusal, type HistoryVersion, type VersionHistory } from "../history.ts";
import { containsBuild, isProvenWithout, type Lineage, lineageOf, readLineage } from "../lineage.ts";
import type { Place } from "../outcome.ts";

export type FaultyVersion = {
  /** The ID or prefix that the user has given. */
  readonly name: string;
  /** The IDs of the named builds. Empty if the cluster has no trace of them. */
  readonly builds: ReadonlySet<ImageId>;
  readonly lineage: Lineage;
};

export function* identifyFaultyVersion(
  { path }: Place,
  history: VersionHistory,
  name: string,
): UpdateRoutine<FaultyVersion | HistoryRefusal> {
  const listed = lineageOf(history.responding);
  const lineage = needsLog(listed, name) ? yield* readLineage(path, history.responding) : listed;
  const builds = findNamedBuilds(lineage, name);
  return builds === null ? { kind: "ambiguous", prefix: name, history } : { name, builds, lineage };
}

/** `build` is set if the servers keep the named build only with changes to its files. */
export type IdentifiedTarget = { readonly name: string; readonly build?: BuildRef };

/** Returns a name under which the history lists the target. It lists only the last commit that has deployed the same files. */
export function* identifyTarget(
  { path }: Place,
  history: VersionHistory,
  name: string,
): UpdateRoutine<IdentifiedTarget | HistoryRefusal> {
  const isListed = (prefix: string): boolean => {
    const found = findRelease(history, prefix);
    return !("kind" in found) || found.kind === "ambiguous";
  };
  if (isListed(name)) return { name };
  const lineage = yield* readLineage(path, history.responding);
  const builds = findNamedBuilds(lineage, name);
  if (builds === null) return { kind: "ambiguous", prefix: name, history };
  const [build, other] = [...builds].filter(isListed);
  if (build !== undefined) return { name: other === undefined ? build : name };
  const [changed, ...others] = [...builds].flatMap((id) => {
    const version = findLastChange(history, lineage, id);
    const ref = lineage.known.findLast((each) => each.id === id && each.commit !== undefined) ?? { id };
    return version === undefined ? [] : { name: version.image, build: ref };
  });
  return others.length > 0 ? { kind: "ambiguous", prefix: name, history } : (changed ?? { name });
}

/**
 * Returns the newest restorable change to a build. A live one counts only if a rollback has restored it, so that the command can
 * be repeated. Otherwise, naming the live build means discarding its changes, which is no longer possible.
 */
function findLastChange(
  { versions }: VersionHistory,
  lineage: Lineage,
  build: ImageId,
): HistoryVersion | undefined {
  const changes = versions.filter(({ image }) => containsBuild(lineage, image, new Set([build])) === "yes");
  if (changes.some(({ isPresent, role }) => isPresent && (role ?? "deploy") === "deploy")) return undefined;
  const restorable = changes.filter(({ isTakenBack, isUnverified }) => !isTakenBack && !isUnverified);
  return restorable.find(({ isRevoked }) => !isRevoked) ?? restorable[0];
}

function needsLog(lineage: Lineage, name: string): boolean {
  const { releases, interim } = lineage;
  const builds = findNamedBuilds(lineage, name);
  if (builds === null) return false;
  const isNamed = (image: ImageId): boolean => builds.has(buildIdOf(lineage.builds, image));
  if (builds.size === 0 || (releases.arriving !== null && !isNamed(releases.arriving.image))) return true;
  const current = releases.versions.find(({ isPresent }) => isPresent);
  if (current === undefined) return false;
  // Another image of the live build may be the first step of a job, which only the log names while it is arriving.
  if (isNamed(current.image)) return releases.arriving !== null && releases.arriving.image !== current.image;
  return (
    !isProvenWithout(lineage, current.image, builds) || (interim !== null && interim.coming === undefined)
  );
}

/** Returns null if the name is ambiguous. */
function findNamedBuilds({ builds, known }: Lineage, name: string): ReadonlySet<ImageId> | null {
  const matches = known.flatMap(({ id, commit }) => {
    const build = buildIdOf(builds, id);
    if (id.startsWith(name) || build.startsWith(name)) return { build, meaning: build };
    return commit?.startsWith(name) === true ? { build, meaning: commit } : [];
  });
  return new Set(matches.map(({ meaning }) => meaning)).size > 1
    ? null
    : new Set(matches.map(({ build }) => build));
}

export function buildsOf({ responding }: VersionHistory): BuildIds {
  const builds: BuildIds = new Map();
  recordSurvey(builds, responding);
  return builds;
}

/** Returns every known image with the same build as this one. */
export function imagesOfBuild(builds: BuildIds, image: ImageId): readonly ImageId[] {
  const build = buildIdOf(builds, image);
  return [build, ...([...builds.keys()] as ImageId[]).filter((each) => builds.get(each) === build)];
}
