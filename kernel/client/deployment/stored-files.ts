/**
 * Applies the guards about files to a stored version that `promote`, `rollback` or `release` is about to publish.
 *
 * An undo must stay possible, so only files that the live version does not have count, and naming the version overrides the
 * refusal. The live version is read only if the stored one has such files, so an ordinary command gains no round trip.
 */
import type { ByteString } from "../../core/base/text.ts";
import { pathOf } from "../../core/index/accessors.ts";
import type { IndexBody } from "../../core/index/builder.ts";
import { KIND_DIRECTORY } from "../../core/index/packed.ts";
import { ownTreeOf, readManifest } from "../../core/index/retain-manifest.ts";
import { selectEntries } from "../../core/index/trees/select.ts";
import { lookupIn } from "../../storage/source/link-resolution.ts";
import type { UpdateRoutine } from "../update/routine.ts";
import { checkFindings, readCurrent } from "./checks.ts";
import { type ExposedFile, GUARDS, isSensitiveByContent } from "./guards.ts";
import type { HistoryVersion } from "./history.ts";
import { atPlace } from "./observe.ts";
import type { DeploymentRefusal, Place } from "./outcome.ts";
import type { DeploymentRun, ReadVersion } from "./request.ts";
import { filesOf } from "./retain/retain-plan.ts";

/** If the live version cannot be read in this time, the command refuses instead of holding up an emergency. */
const LIVE_READ_TIMEOUT_MS = 5_000;

export type StoredVersion = {
  readonly place: Place;
  readonly version: HistoryVersion;
  readonly read: ReadVersion;
  /** The files that the command would publish. */
  readonly tree: IndexBody;
};

/** Returns the files that a promotion publishes: those of the build, without the ones that the destination excludes. */
export function omitExcludedFiles(run: DeploymentRun, place: Place, { index }: ReadVersion): IndexBody {
  const own = ownTreeOf(index);
  const isExcluded = run.host.exclusionsOf(null);
  const files = filesOf(own).filter(isExcluded);
  if (files.length > 0) checkFindings(run, place, [{ guard: "excluded", files }]);
  // The image keeps its ID unless it has files that must not be published.
  if (files.length + (readManifest(index)?.files.size ?? 0) === 0) return index;
  return selectEntries(
    own,
    (entry) =>
      !isExcluded((pathOf(own, entry) + (own.kinds[entry] === KIND_DIRECTORY ? "/" : "")) as ByteString),
  );
}

/** Checks a version that the user has not named. */
export function* checkExposure(
  run: DeploymentRun,
  { place, version, read, tree }: StoredVersion,
  destination: Place,
): UpdateRoutine<DeploymentRefusal | null> {
  const { host, request } = run;
  const secrets = yield* host.findSecrets(place, { read, tree, sources: version.sources });
  const secretPaths = new Set(secrets.map(({ path }) => path));
  const excluded =
    GUARDS[request.intent].excluded === "refuse" ? filesOf(tree).filter(host.exclusionsOf(null)) : [];
  const found = [
    ...secrets,
    ...excluded
      .filter((path) => !secretPaths.has(path))
      .map((path) => ({ path, cause: "excluded" }) as const),
  ];
  const files = found.length === 0 ? [] : yield* omitLiveFiles(run, destination, found);
  return files.length === 0
    ? null
    : checkFindings(run, destination, [{ guard: "sensitive", version, files }]);
}

function* omitLiveFiles(
  run: DeploymentRun,
  place: Place,
  files: readonly ExposedFile[],
): UpdateRoutine<readonly ExposedFile[]> {
  const live = yield* atPlace(place, readCurrent(run, place, LIVE_READ_TIMEOUT_MS));
  if (!live.ok) return files;
  const lookup = lookupIn(live.index);
  const hasPath = ({ path }: ExposedFile): boolean => lookup(path) !== null;
  const stored = { read: live, tree: live.index, sources: [live.provenance.address] };
  const needsContent = files.some((file) => hasPath(file) && isSensitiveByContent(file));
  const liveSecrets = needsContent ? yield* run.host.findSecrets(place, stored) : [];
  const publicSecrets = new Set(liveSecrets.filter(isSensitiveByContent).map(({ path }) => path));
  return files.filter((file) =>
    isSensitiveByContent(file) ? !publicSecrets.has(file.path) : !hasPath(file),
  );
}
