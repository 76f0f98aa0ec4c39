/**
 * Replaces the version on the servers with a mount's changed tree. If the servers no longer have the mounted version,
 * the changes are first merged with the newer one.
 *
 *   guards -> logged -> replace -> made | failed | superseded (-> merge and retry, with --redo) | conflict
 *
 * Every attempt is logged before it starts. If its outcome is unknown, the next commit merges with whatever the servers
 * have by then.
 */
import type { ByteString } from "../../core/base/text.ts";
import type { IndexBody } from "../../core/index/builder.ts";
import type { PackedIndex } from "../../core/index/packed.ts";
import { adoptWrittenFiles } from "../../core/index/retain-manifest.ts";
import { isSameTree } from "../../core/index/trees/same-tree.ts";
import { mergeTrees, type SentTree } from "../../core/index/trees/three-way-merge.ts";
import type { ImageId } from "../../core/model/ids.ts";
import type { ExposedFile } from "../deployment/guards.ts";
import { mergeReleaseHistories } from "../survey/release-history.ts";
import type { SurveyedServer } from "../survey/survey.ts";
import { isServedByMajority, serversThatReplaced, wasServedByMajority } from "../upload/replace-outcome.ts";
import {
  type ChangeRefusal,
  checkChangedFiles,
  filePathsOf,
  examineBase,
  type BaseVerdict,
} from "./change-guards.ts";
import { type BaseVersion, isRollingOut, type UpdateTarget } from "./read-base.ts";
import {
  type ReplacedVersion,
  replacedVersionOf,
  type ReplaceOptions,
  type ReplaceResult,
} from "./replace.ts";
import { SURVEY_TIMEOUT_MS } from "./unguarded-race.ts";
import { notify, runTask, sleep, type UpdateRoutine, currentTime, remainingTime } from "./routine.ts";
import type { BuildRef } from "../../core/model/origin.ts";
import { lookupIn } from "../../storage/source/link-resolution.ts";
import { listedRootOf } from "../survey/history-page.ts";
import { commonBlockBytes } from "../../core/index/block-size.ts";

/** An earlier commit of the same mount whose outcome is not known. */
export type EarlierCommit = {
  /** The mount's tree at the time. */
  readonly index: IndexBody;
  /** The images that it uploaded. There are several if its changes had to be merged with other versions. */
  readonly images: readonly ImageId[];
  /** True if one of the images is known to have reached enough servers. */
  readonly hasArrived: boolean;
  /** Its uploads that the voters know of. An image has none if it was uploaded without a reservation. */
  readonly attempts: readonly LoggedAttempt[];
};

/** One upload, as the voters identify it. All of its signatures are later than `after`, in Unix milliseconds. */
export type LoggedAttempt = { readonly id: string; readonly image: ImageId; readonly after: number };

/** The write-ahead log of a commit. Each change is durable when the method returns. */
export type CommitLog = {
  /** Records an image, and the attempt that is about to upload it. */
  add(image: ImageId, attempt?: LoggedAttempt): void;
  /** Removes an image, because it can no longer be committed. */
  drop(image: ImageId): void;
  /** Removes the attempts of an image, because the voters cannot tell what became of it. */
  dropAttempts(image: ImageId): void;
};

/** A tree together with its image ID. The caller may add whatever it needs to upload the tree. */
export type SealedTree = { readonly tree: IndexBody; readonly image: ImageId };

/** The local side of a commit. */
export type MountChanges<Sealed extends SealedTree> = {
  readonly mounted: PackedIndex;
  readonly changed: Sealed;
  /** The earlier commits of changes to the mounted version, newest first. */
  readonly earlier: readonly EarlierCommit[];
  seal(tree: IndexBody): UpdateRoutine<Sealed>;
  /** Examines the files that differ from the mounted version. */
  readonly findSecrets: () => UpdateRoutine<readonly ExposedFile[]>;
  /** Starts the log of this commit, which may evict the record of an earlier one. */
  beginLog(): CommitLog;
  /** The timestamp of the mounted version, or 0 if it is not known. */
  readonly mountedAt: number;
  /** Returns a random ID of 32 hex digits. */
  newAttemptId(): string;
};

type Standing = "minority" | "undecided" | "committed";

type MountedStanding = {
  /** The servers that have another image, or an empty list if fewer than half of them do. */
  readonly aheadServers: readonly string[];
  /** True if a canary rollout of the image is running, or its key has been revoked. */
  readonly needsCheck: boolean;
  readonly root: BuildRef | undefined;
};

type CommitSettings = {
  readonly entryPoints: readonly string[];
  readonly redo: number;
  /** The time for all reads and uploads of the commit together. */
  readonly deadlineMs: number;
  /** The ID of the only image that may be replaced (`--old-image`), or a prefix of it. */
  readonly oldImage?: string | null;
  readonly allowEmpty?: boolean;
};

/** What the voters or a survey reveal about the versions of the path. */
export type VersionQueries = {
  /** Returns whether the voters have decided an attempt in its favour, or null if they no longer know. */
  wasMade(attempt: LoggedAttempt): UpdateRoutine<boolean | null>;
  surveyMounted(image: ImageId): UpdateRoutine<MountedStanding>;
  examineBase(base: BaseVersion, named: string | null): UpdateRoutine<BaseVerdict>;
  /** Returns true if one of these images reached enough servers and was not rolled back. */
  wasCommitted(images: readonly ImageId[]): UpdateRoutine<boolean>;
  /**
   * Returns how far an upload of the image has got. On servers that vote, an image that a majority serves may still be
   * `undecided`, and a change to the version before it could replace it.
   */
  standingOf(image: ImageId): UpdateRoutine<Standing>;
};

/** The cluster's side of a commit. `Failure` is the caller's description of a version that it cannot read or trust. */
export type CommitCluster<Sealed, Failure> = VersionQueries & {
  /** Reads the newest version through these hosts, with `readBaseVersion`. */
  newest(
    entryPoints: readonly string[],
    deadlineMs: number,
  ): UpdateRoutine<BaseVersion | { readonly ok: false; readonly failure: Failure }>;
  /** Uploads a tree with `replaceVersion`. `index` is the index of the version that it replaces. */
  replace(
    next: Sealed,
    replaced: ReplacedVersion & { readonly index: PackedIndex },
    options: ReplaceOptions,
    deadlineMs: number,
  ): UpdateRoutine<ReplaceResult>;
};

export type MountCommitResult<Failure> =
  | { readonly kind: "made"; readonly image: ImageId }
  /** The current version already contains the changes, so nothing was uploaded. */
  | { readonly kind: "present"; readonly image: ImageId }
  | { readonly kind: "superseded"; readonly by: ImageId }
  /** The current version is not the one that `oldImage` names. */
  | { readonly kind: "mismatch"; readonly current: ImageId }
  | { readonly kind: "refused"; readonly refusal: ChangeRefusal }
  | { readonly kind: "conflict"; readonly paths: readonly ByteString[] }
  /** The current version has another hash algorithm or block size. */
  | { readonly kind: "unsupported" }
  | { readonly kind: "unreadable"; readonly failure: Failure }
  | { readonly kind: "failed"; readonly result: ReplaceResult };

/** How often, and at what interval, a version that is older than the mounted one is read again. */
const LAGGING_READS_MAX = 10;
const LAGGING_READ_DELAY_MS = 500;

export function* commitMountChanges<Sealed extends SealedTree, Failure>(
  { entryPoints, redo, deadlineMs, oldImage = null, allowEmpty }: CommitSettings,
  changes: MountChanges<Sealed>,
  cluster: CommitCluster<Sealed, Failure>,
): UpdateRoutine<MountCommitResult<Failure>> {
  const { mounted, changed, findSecrets } = changes;
  const files = {
    remaining: () => filePathsOf(changed.tree),
    lookup: lookupIn(changed.tree),
    findSecrets,
  };
  const refusal = yield* checkChangedFiles("mount", mounted, files, allowEmpty);
  if (refusal !== null) return { kind: "refused", refusal };
  const log = changes.beginLog();
  let { earlier } = changes;
  const ownImages = new Set([mounted.image, ...earlier.flatMap(({ images }) => images)]);
  // If at least half of the servers already have another version, a lagging server would still accept our upload, and
  // it would overwrite that version.
  const surveyed = yield* cluster.surveyMounted(mounted.image);
  let { aheadServers } = surveyed;
  const deadline = (yield* currentTime()) + deadlineMs;
  // Also merge if an earlier upload attempt may have reached the servers. Before a merge, we wait for any canary rollout
  // and check the newest version, so the cases that need either take this route too.
  let needsMerge = earlier.length > 0 || aheadServers.length > 0 || surveyed.needsCheck || oldImage !== null;
  for (let redosLeft = redo; ; redosLeft--) {
    let next = changed;
    let after = changes.mountedAt;
    let { root } = surveyed;
    let standing: Standing | null = null;
    let replaced: Omit<ReplacedVersion, "image"> & { readonly index: PackedIndex } = {
      index: mounted,
      arriving: null,
      entryPoints,
    };
    if (needsMerge) {
      let current = yield* cluster.newest(
        aheadServers.length > 0 ? aheadServers : entryPoints,
        yield* remainingTime(deadline),
      );
      // Without voters, the response may come from a lagging server, and a merge with its version would revert the
      // mounted one. If the version stays, the cluster has been restored from a backup.
      for (let reads = 0; reads < LAGGING_READS_MAX && current.ok && predates(current, changes); reads++) {
        if (reads > 0) yield* sleep(LAGGING_READ_DELAY_MS);
        current = yield* cluster.newest(entryPoints, yield* remainingTime(deadline));
      }
      if (!current.ok) return { kind: "unreadable", failure: current.failure };
      const { index, provenance } = current;
      after = provenance.timestamp ?? 0;
      if (!index.image.startsWith(oldImage ?? "")) return { kind: "mismatch", current: index.image };
      const isRival = !ownImages.has(index.image);
      if (isRival && redo <= 0) return { kind: "superseded", by: index.image };
      const verdict = yield* cluster.examineBase(current, oldImage);
      if (verdict.refusal !== null) return { kind: "refused", refusal: verdict.refusal };
      if (index.image !== mounted.image) ({ root } = verdict);
      if (isRival && redosLeft === redo) yield* notify({ kind: "merging", winner: index.image });
      if (index.hashName !== changed.tree.hashName || commonBlockBytes(index, changed.tree) === null)
        return { kind: "unsupported" };
      const sent: SentTree[] = [];
      for (const each of earlier)
        sent.push({
          tree: each.index,
          wasCommitted:
            !predates(current, changes) && (yield* wasApplied(index.image, mounted.image, each, cluster)),
        });
      const merged = mergeTrees(mounted, changed.tree, index, sent);
      if (!merged.ok) return { kind: "conflict", paths: merged.conflicts };
      standing = isSameTree(merged.tree, index) ? yield* cluster.standingOf(index.image) : null;
      if (standing === "committed") {
        log.add(index.image);
        return { kind: "present", image: index.image };
      }
      if (standing === "minority") yield* notify({ kind: "uploading_again" });
      next = yield* changes.seal(merged.tree);
      // If our earlier upload reached only a minority, the remaining servers still have the mounted version, so the
      // conditional replace must expect that version.
      replaced = { ...replacedVersionOf(current), index: standing === "minority" ? mounted : index };
    }
    const adopted = adoptWrittenFiles(next.tree, replaced.index);
    if (adopted !== next.tree) next = yield* changes.seal(adopted);
    const { image } = next;
    const attempt = { id: changes.newAttemptId(), image, after };
    log.add(image, attempt); // Log the attempt before anything is sent.
    const parent = {
      image: replaced.index.image,
      timestamp: standing === "minority" ? changes.mountedAt : after,
    };
    const options = {
      redosLeft,
      origin: { parent, ...(root && { root }) },
      attempt: attempt.id,
      onUnguarded: () => log.dropAttempts(image),
    };
    const result = yield* cluster.replace(
      next,
      { ...replaced, image: replaced.index.image },
      options,
      yield* remainingTime(deadline),
    );
    const { outcome } = result;
    if (outcome.kind === "made")
      return { kind: standing === "undecided" ? "present" : "made", image: next.image };
    // The log keeps an image that an earlier commit has sent too, and one that is in effect.
    const isAbsent = outcome.kind === "failed" ? outcome.isAbsent === true : outcome.isIn !== true;
    if (isAbsent && !ownImages.has(next.image)) log.drop(next.image);
    if (outcome.kind === "failed") return { kind: "failed", result };
    if (outcome.isIn === true)
      earlier = [{ index: changed.tree, images: [next.image], hasArrived: true, attempts: [] }, ...earlier];
    const isLate = outcome.isIn !== true && (yield* currentTime()) >= deadline;
    if (outcome.kind === "superseded" || isLate) return { kind: "superseded", by: outcome.by };
    yield* notify({ kind: "merging", winner: outcome.by });
    [needsMerge, aheadServers] = [true, []];
  }
}

function predates(
  { index, provenance }: BaseVersion,
  { mounted, mountedAt }: Pick<MountChanges<SealedTree>, "mounted" | "mountedAt">,
): boolean {
  return index.image !== mounted.image && (provenance.timestamp ?? mountedAt) < mountedAt;
}

/**
 * Returns true if an earlier upload became the current version or an ancestor of it. That is impossible if the servers
 * still have the mounted version.
 *
 * A wrong "true" loses the changes, because the merge assumes that somebody reverted them. A version that a majority has
 * served can still lose to a rival, so that evidence is used only if the voters have none.
 */
function* wasApplied(
  current: ImageId,
  mounted: ImageId,
  { images, hasArrived, attempts }: EarlierCommit,
  queries: VersionQueries,
): UpdateRoutine<boolean> {
  if (images.includes(current)) return true;
  if (current === mounted) return false;
  let isKnown = images.every((image) => attempts.some((each) => each.image === image));
  for (const attempt of attempts) {
    const wasMade = yield* queries.wasMade(attempt);
    if (wasMade === true) return true;
    isKnown &&= wasMade === false;
  }
  return !isKnown && (hasArrived || (yield* queries.wasCommitted(images)));
}

export function createVersionQueries({
  path,
  entryPoints,
}: Pick<UpdateTarget, "path" | "entryPoints">): VersionQueries {
  const survey = (): UpdateRoutine<readonly SurveyedServer[]> =>
    runTask("survey", { entryPoints, deadlineMs: SURVEY_TIMEOUT_MS });
  return {
    *wasMade({ id, after }) {
      const attempt = { id, first: after + 1, last: Number.MAX_SAFE_INTEGER };
      const request = { entryPoints, deadlineMs: SURVEY_TIMEOUT_MS, wantsNewest: true, attempt };
      const read = yield* runTask("read", { ...request, wanted: { kind: "index" } });
      const verdict = read.ok ? read.provenance.verdict : undefined;
      return verdict === "unknown" ? null : verdict === "made";
    },
    *surveyMounted(image) {
      const servers = yield* survey();
      const { versions } = mergeReleaseHistories(servers.filter(({ answered }) => answered));
      const isSuspect = versions.some(
        (each) => each.image === image && (each.isRevoked || each.isUnverified),
      );
      return {
        aheadServers: serversThatReplaced(servers, image),
        needsCheck: isSuspect || isRollingOut(servers, image),
        root: listedRootOf(versions.find((each) => each.image === image)),
      };
    },
    examineBase: (base, named) => examineBase("mount", path, base, named),
    *wasCommitted(images) {
      const servers = yield* survey();
      const { versions } = mergeReleaseHistories(servers.filter(({ answered }) => answered));
      return versions.some(
        ({ image, isTakenBack }) =>
          images.includes(image) && !isTakenBack && wasServedByMajority(servers, image),
      );
    },
    *standingOf(image) {
      const servers = yield* survey();
      if (!isServedByMajority(servers, image)) return "minority";
      return servers.some(({ features }) => features.includes("votes")) ? "undecided" : "committed";
    },
  };
}
