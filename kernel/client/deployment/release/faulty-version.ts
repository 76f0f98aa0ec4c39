/**
 * Resolves the argument of `rollback --from`, an image ID or a commit, to the images that must not be live.
 *
 * The history suffices for the usual case. The log is read only otherwise, because it can be large. It also knows the commit of a
 * version that is still arriving, and every commit that has deployed the same files.
 */
import type { ImageId } from "../../../core/model/ids.ts";
import { RECORD_KINDS } from "../../../core/model/record.ts";
import { annotationsAt, roleAt } from "../../../reconciliation/logged-version.ts";
import { entriesAt } from "../../../reconciliation/record-log.ts";
import type { VersionRank } from "../../../reconciliation/version.ts";
import { readLog } from "../../records/read-log.ts";
import type { UpdateRoutine } from "../../update/routine.ts";
import { buildIdOf, type BuildIds, recordLog, recordSurvey } from "../build-ids.ts";
import type { HistoryRefusal, VersionHistory } from "../history.ts";
import { fallbacksOf } from "../observe.ts";
import type { Place } from "../outcome.ts";

export type FaultyVersion = {
  /** The ID or prefix that the user has given. */
  readonly name: string;
  /** Every image of the named releases. Empty if the cluster has no trace of them. */
  readonly images: ReadonlySet<ImageId>;
  /** True if the name is unknown, and may be that of a deployment with `retain` that has only added its assets so far. */
  readonly mayBePending: boolean;
};

type Candidate = { readonly image: ImageId; readonly commit?: string | undefined };

export function* identifyFaultyVersion(
  { path }: Place,
  history: VersionHistory,
  name: string,
): UpdateRoutine<FaultyVersion | HistoryRefusal> {
  const { versions, arriving, refused } = history;
  const builds = buildsOf(history);
  const buildOf = (image: ImageId): ImageId => buildIdOf(builds, image);
  const candidates: Candidate[] = [
    ...versions.flatMap(({ image, aliases = [], annotations }) =>
      [image, ...aliases].map((each) => ({ image: each, commit: annotations?.meta?.["commit"] })),
    ),
    ...[arriving, refused].flatMap((each) => each ?? []),
  ];
  const hasId = ({ image }: Candidate): boolean => image.startsWith(name) || buildOf(image).startsWith(name);
  const isNamed = (each: Candidate): boolean =>
    hasId(each) || each.commit?.toLowerCase().startsWith(name) === true;
  let hasPendingAssets = false;
  if (!candidates.some(isNamed) || (arriving !== null && !isNamed(arriving))) {
    const merged = yield* readLog(path, fallbacksOf(history));
    if (merged.kind === "log") {
      const { log } = merged;
      recordLog(builds, log);
      const logged = entriesAt(log, path).flatMap(({ time, records }) =>
        records.flatMap(({ statement: { kind, image } }): VersionRank[] =>
          kind === RECORD_KINDS.version && image !== undefined ? [{ image, timestamp: time }] : [],
        ),
      );
      // Only a deployment has a commit of its own, and tracing every other signature would take quadratic time.
      for (const version of logged) {
        const isDeployment = roleAt(log, path, version) === "deploy";
        const commit = isDeployment ? annotationsAt(log, path, version).meta?.["commit"] : undefined;
        candidates.push({ image: version.image, commit });
      }
      const last = logged.at(-1);
      hasPendingAssets = last !== undefined && roleAt(log, path, last) === "assets";
    }
  }
  const matches = candidates.filter(isNamed);
  const meanings = new Set(
    matches.map((each) => (hasId(each) ? buildOf(each.image) : each.commit?.toLowerCase())),
  );
  if (meanings.size > 1) return { kind: "ambiguous", prefix: name, history };
  const images = new Set(matches.flatMap(({ image }) => imagesOfBuild(builds, image)));
  return { name, images, mayBePending: images.size === 0 && hasPendingAssets };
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
