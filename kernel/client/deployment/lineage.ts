/**
 * Decides whether a version contains a build, from the origins that clients have signed (`core/model/origin.ts`).
 *
 *   change --parent--> change --parent--> build <--live-- interim image --coming--> next build
 *      '-----------------root---------------^
 *
 * The history has the origins of the kept versions. The log has the others, also on servers that are too old to report them.
 * Only `containsBuild` may infer an origin from the order of versions, and no caller may treat `unknown` as `no`.
 */
import type { ImageId, VPath } from "../../core/model/ids.ts";
import { type BuildRef, buildRefOf, commitOf, type Origin } from "../../core/model/origin.ts";
import { RECORD_KINDS } from "../../core/model/record.ts";
import { releaseIdOf } from "../../core/model/release.ts";
import { type Ancestor, ancestorsOf } from "../../reconciliation/ancestry.ts";
import { deploymentRecordOf, roleAt, stepAt } from "../../reconciliation/logged-version.ts";
import { entriesAt, type RecordLog } from "../../reconciliation/record-log.ts";
import type { VersionRank } from "../../reconciliation/version.ts";
import { readLog } from "../records/read-log.ts";
import { type ClusterReleases, mergeReleaseHistories, newestReleaseIn } from "../survey/release-history.ts";
import { isRolledBack } from "../survey/release-plan.ts";
import type { SurveyedServer } from "../survey/state.ts";
import type { UpdateRoutine } from "../update/routine.ts";
import { buildIdOf, type BuildIds, recordLog, recordSurvey } from "./build-ids.ts";
import { fallbacksOf } from "./observe.ts";

export type Containment = "yes" | "no" | "unknown";

export type Lineage = {
  readonly releases: ClusterReleases;
  readonly builds: BuildIds;
  /** The origin of each build's files, by the build's ID. */
  readonly origins: ReadonlyMap<ImageId, Origin>;
  /** Every image and build of which there is a trace, once or more for each of its commits. Those of the log come first, in its order. */
  readonly known: readonly BuildRef[];
  /** The newest version, if it is the first step of `retain`. An older client does not name the `coming` build. */
  readonly interim: (VersionRank & { readonly coming: BuildRef | undefined }) | null;
};

type PathLog = { readonly log: RecordLog; readonly path: VPath };
type Deployed = {
  readonly ref: BuildRef;
  readonly origin: Origin | undefined;
  readonly coming: BuildRef | undefined;
};

export function lineageOf(servers: readonly SurveyedServer[], logged: PathLog | null = null): Lineage {
  const releases = mergeReleaseHistories(servers);
  const builds: BuildIds = new Map();
  recordSurvey(builds, servers);
  if (logged !== null) recordLog(builds, logged.log);
  const deployments: readonly Deployed[] = [
    ...(logged === null ? [] : deploymentsIn(logged)),
    ...releases.versions.flatMap(({ image, aliases = [], annotations, origin, step }) =>
      [image, ...aliases].map((each) => ({
        ref: buildRefOf(each, annotations),
        origin,
        coming: step?.coming,
      })),
    ),
  ];
  const origins = new Map<ImageId, Origin>();
  for (const { ref, origin } of deployments) {
    const id = buildIdOf(builds, ref.id);
    // A change that reproduces earlier files, as when a flag is switched back, has nothing of its parent.
    if (origin !== undefined && (!origins.has(id) || origin.parent === undefined)) origins.set(id, origin);
  }
  const known = [
    ...deployments.flatMap(({ ref, origin, coming }) =>
      [ref, origin?.root, coming].flatMap((each) => each ?? []),
    ),
    ...[releases.arriving, releases.refused].flatMap((each) => (each ? { id: each.image } : [])),
  ];
  return { releases, builds, origins, known, interim: findInterim(releases, logged) };
}

/** Like `lineageOf`, with the log if it is readable. The log can be large, so use this only if the history does not suffice. */
export function* readLineage(path: VPath, servers: readonly SurveyedServer[]): UpdateRoutine<Lineage> {
  const merged = yield* readLog(path, fallbacksOf({ responding: servers, silent: [] }));
  return lineageOf(servers, merged.kind === "log" ? { log: merged.log, path } : null);
}

/** Returns whether an image is one of these builds, or was made from one by changes to files. */
export function containsBuild(lineage: Lineage, image: ImageId, wanted: ReadonlySet<ImageId>): Containment {
  const { builds, origins, releases } = lineage;
  function lookUp(each: ImageId): Ancestor {
    const id = buildIdOf(builds, each);
    return { build: { id }, origin: origins.get(id) };
  }
  let [id, root] = [image, undefined as ImageId | undefined];
  for (const { build, origin } of ancestorsOf(lookUp(image), lookUp)) {
    id = build.id;
    if (wanted.has(id)) return "yes";
    if (origin !== undefined && origin.parent === undefined && origin.root === undefined) return "no";
    root = origin?.root?.id ?? root;
  }
  if (root !== undefined && wanted.has(root)) return "yes";
  if (root !== undefined) {
    // The chain has a gap before its root, which may hide another change to that root.
    const mayBeInGap = (origin: Origin | undefined): boolean =>
      origin?.parent !== undefined && (origin.root?.id ?? root) === root;
    return id !== root && [...wanted].some((each) => mayBeInGap(origins.get(each))) ? "unknown" : "no";
  }

  // An older client states no origin. It gives a commit only to a build, so any other version may be a change to the last one.
  if (lineage.known.some((each) => each.commit !== undefined && buildIdOf(builds, each.id) === id))
    return "no";
  const at = releases.versions.findIndex((each) => releaseIdOf(each) === id);
  const version = releases.versions[at];
  if (version === undefined) return "unknown";
  if (version.isUnverified) return "no"; // A change has no canaries.
  const earlier = releases.versions
    .slice(at + 1)
    .filter((each) => !each.isTakenBack && !isRolledBack(releases, each));
  const described = earlier.filter(
    (each) => commitOf(each.annotations) !== undefined || origins.has(releaseIdOf(each)),
  );
  const before = { ...lineage, releases: { ...releases, versions: earlier } };
  for (const base of described) {
    if (containsBuild(before, base.image, wanted) !== "no") return "unknown";
    // A server that has missed this base, as in a partition, may have applied the change to an earlier one.
    if (version.holders.every((each) => base.holders.includes(each))) return "no";
  }
  // Changes may have pushed their build out of the history.
  const known = lineage.known.map((each) => ({ ...each, id: buildIdOf(builds, each.id) }));
  const isEvicted = (build: BuildRef): boolean =>
    (build.commit !== undefined || origins.has(build.id)) &&
    releases.versions.every((each) => releaseIdOf(each) !== build.id);
  const preceding = known.slice(
    0,
    known.findIndex((each) => each.id === id),
  );
  return preceding.some((each) => wanted.has(each.id) && isEvicted(each)) ? "unknown" : "no";
}

/** Returns true if the log could not add anything to the answer that a version does not contain these builds. */
export function isProvenWithout(lineage: Lineage, image: ImageId, wanted: ReadonlySet<ImageId>): boolean {
  const listed = lineage.releases.versions.find((each) => each.image === image);
  const isDescribed = listed?.origin !== undefined || commitOf(listed?.annotations) !== undefined;
  return isDescribed && containsBuild(lineage, image, wanted) === "no";
}

function deploymentsIn({ log, path }: PathLog): readonly Deployed[] {
  return entriesAt(log, path).flatMap((entry) =>
    entry.records.flatMap(({ statement: { kind, image } }) => {
      if (kind !== RECORD_KINDS.version || image === undefined) return [];
      const record = deploymentRecordOf(entry, image);
      const isDeployment = roleAt(log, path, { image, timestamp: entry.time }, record) === "deploy";
      const own = isDeployment ? record?.statement : undefined;
      return { ref: buildRefOf(image, own), origin: own?.origin, coming: record?.statement.step?.coming };
    }),
  );
}

function findInterim(releases: ClusterReleases, logged: PathLog | null): Lineage["interim"] {
  const newest = newestReleaseIn(releases);
  if (newest === null) return null;
  const { image, timestamp } = newest;
  const listed = releases.versions.find((each) => each.image === image && each.timestamp === timestamp);
  const role = listed?.role ?? (logged && roleAt(logged.log, logged.path, newest));
  const step = listed?.step ?? (logged && stepAt(logged.log, logged.path, newest));
  return role === "assets" ? { image, timestamp, coming: step?.coming } : null;
}
