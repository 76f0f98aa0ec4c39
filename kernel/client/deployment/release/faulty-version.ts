/**
 * Resolves the arguments of `rollback --from` and `--to`, each an image ID or a commit.
 *
 * The history suffices for the usual case. The log is read only otherwise, because it can be large. It also knows the commit of a
 * version that is still arriving, and every commit that has deployed the same files.
 */
import type { ImageId } from "../../../core/model/ids.ts";
import type { UpdateRoutine } from "../../update/routine.ts";
import { buildIdOf, type BuildIds, recordSurvey } from "../build-ids.ts";
import { findRelease, type HistoryRefusal, type VersionHistory } from "../history.ts";
import { isProvenWithout, type Lineage, lineageOf, readLineage } from "../lineage.ts";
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

/** Returns a name under which the history lists the target. It lists only the last commit that has deployed the same files. */
export function* identifyTarget(
  { path }: Place,
  history: VersionHistory,
  name: string,
): UpdateRoutine<string> {
  const isListed = (prefix: string): boolean => {
    const found = findRelease(history, prefix);
    return !("kind" in found) || found.kind === "ambiguous";
  };
  if (isListed(name)) return name;
  const builds = findNamedBuilds(yield* readLineage(path, history.responding), name) ?? [];
  const [build, other] = [...builds].filter(isListed);
  return build === undefined || other !== undefined ? name : build;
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
