/**
 * Replaces the version on the servers with a mount's changed tree. If the servers no longer have the mounted version,
 * the changes are first merged with the newer one.
 *
 *   logged -> uploading <-> polling the servers -> made | superseded (-> merge and retry, with --redo) | conflict
 *
 * Every attempt is logged before it starts. If its outcome is unknown, the next commit merges with whatever the servers
 * have by then.
 */
import type { ImageId } from "../../../kernel/core/model/ids.ts";
import { mergeTrees } from "../../../kernel/core/index/trees/three-way-merge.ts";
import type { ByteString } from "../../../kernel/core/base/text.ts";
import { type SerialisedIndex, serialiseTree } from "../../cli/workflows/local/local-index.ts";
import { SYSEXIT } from "../../cli/session/exit-status.ts";
import { jsonObject } from "../../cli/output/json/json-schema.ts";
import { READ_REASONS, type ClientErrorCode, formatReasonText } from "../../cli/output/reason-codes.ts";
import { formatSuperseded } from "../../cli/output/plain/messages.ts";
import { printable, quoted, textOfPath } from "../../cli/output/text-formatting.ts";
import type { ErrorDetails, Reporter } from "../../cli/output/reporter.ts";
import type { ChangedTree } from "./changed-tree.ts";
import { isSameTree, localRangesIn, withMovedBlocks } from "./block-sources.ts";
import type { Draft } from "./draft.ts";
import type { UploadAttempt, UploadLog } from "./upload-log.ts";
import type { CommitOptions, Replacement, CommitCluster } from "./cluster-operations.ts";
import type { VersionReader } from "../reader/version-reader.ts";

const PATHS_MAX = 10; // Maximum number of conflicting paths to list.

export type CommitSource = {
  /** The mount point, for use in messages. */
  readonly directory: string;
  /** A sentence for messages that tells the user where the changes are kept until they are uploaded. */
  readonly keptMessage: string;
  /** The mounted version, which supplies the unmodified bytes of partly modified blocks. */
  readonly version: VersionReader;
  /** The directory that stores the mount's local changes. */
  readonly changes: string;
  readonly draft: Draft;
  readonly uploadLog: UploadLog;
  /** Size limit of the local block cache. */
  readonly cacheBytes: number;
};

/**
 * The outcome of a commit. `made` means that the servers have the changes as `image`. Otherwise the changes remain
 * local.
 */
export type CommitOutcome =
  | { readonly kind: "made"; readonly status: 0; readonly image: ImageId }
  /** There was nothing to upload. */
  | { readonly kind: "unchanged"; readonly status: 0 }
  | { readonly kind: "failed"; readonly status: number };

export async function uploadWithRetries(
  options: Pick<CommitOptions, "path" | "redo">,
  source: CommitSource,
  changed: ChangedTree & { readonly printed: SerialisedIndex },
  servers: CommitCluster,
  reporter: Reporter,
): Promise<CommitOutcome> {
  const { path } = options;
  const { directory, keptMessage, version } = source;
  const superseded = (winner: ImageId): CommitOutcome => {
    const remedy = "to reapply them on top of it, run `ciruela mount commit --redo`";
    const message = `${formatSuperseded(path, winner)}: ${keptMessage}; ${remedy}`;
    return failCommit(reporter, "superseded", message, SYSEXIT.again, { winner });
  };
  const reportRedo = (winner: ImageId): void =>
    reporter.note(`${formatSuperseded(path, winner)}: reapplying your changes on top of it`);
  const { image } = version.index;
  const earlierAttempts = await source.uploadLog.read(image);
  const attempt = source.uploadLog.begin(image, changed.printed);
  const ownImages = new Set([image, ...earlierAttempts.flatMap(({ images }) => images)]);
  // Check whether at least half of the servers already have another version. If so, a lagging server would still accept
  // our upload, and it would overwrite that version.
  let aheadServers = await servers.replacedAt(image);
  // Also merge if an earlier upload attempt may have reached the servers.
  let needsMerge = earlierAttempts.length > 0 || aheadServers.length > 0;
  for (let retriesLeft = options.redo; ; retriesLeft--) {
    let next: Replacement = {
      tree: changed.tree,
      printed: changed.printed,
      runs: withMovedBlocks(changed.tree, version.index, changed, localRangesIn(changed.tree, changed)),
      there: { index: version.index, arriving: null },
    };
    if (needsMerge) {
      const current = await servers.newest(aheadServers);
      if ("message" in current)
        return failCommit(reporter, current.code, `${current.message}; ${keptMessage}`, current.status);
      const { index } = current;
      if (!ownImages.has(index.image) && retriesLeft <= 0) return superseded(index.image);
      if (!ownImages.has(index.image) && retriesLeft === options.redo) reportRedo(index.image);
      if (index.hashName !== changed.tree.hashName || index.blockBytes !== changed.tree.blockBytes)
        return failCommit(
          reporter,
          "unsupported",
          `${path}: ${formatReasonText(READ_REASONS.unsupported)}`,
          SYSEXIT.data,
        );
      const sent = [];
      for (const each of earlierAttempts)
        sent.push({ tree: each.index, wasCommitted: await wasApplied(index.image, image, each, servers) });
      const merged = mergeTrees(version.index, changed.tree, index, sent);
      if (!merged.ok) return reportConflict(reporter, path, keptMessage, merged.conflicts);
      const { tree } = merged;
      const isAlreadyUploaded = isSameTree(tree, index);
      if (isAlreadyUploaded && (await servers.isOnHalf(index.image))) {
        attempt.add(index.image);
        reporter.note(`the servers already have the contents of ${quoted(directory)}: nothing was uploaded`);
        return { kind: "made", status: SYSEXIT.ok, image: index.image };
      }
      const ranges = withMovedBlocks(tree, version.index, changed, localRangesIn(tree, changed));
      if (isAlreadyUploaded)
        reporter.note("fewer than half of the servers have the changes: uploading them again");
      // If our earlier upload reached only a minority, the remaining servers still have the mounted version, so the
      // conditional replace must expect that version.
      const target = isAlreadyUploaded ? { ...current, index: version.index } : current;
      next = { tree, printed: await serialiseTree(tree), runs: ranges, there: target };
    }
    attempt.add(next.printed.index.image); // Log the attempt before anything is sent.
    const outcome = await servers.replace(next, retriesLeft);
    if (!("by" in outcome)) {
      const { status, image: uploadedImage } = outcome;
      if (status === SYSEXIT.ok && uploadedImage !== null)
        return { kind: "made", status, image: uploadedImage };
      // The cause of the failure has already been reported.
      reporter.note(keptMessage, jsonObject("error", { reason: "text_kept", message: keptMessage }));
      return { kind: "failed", status };
    }
    attempt.drop(next.printed.index.image);
    if (outcome.kind === "superseded") return superseded(outcome.by);
    reportRedo(outcome.by);
    [needsMerge, aheadServers] = [true, []];
  }
}

/**
 * Returns true if an earlier upload became the current version or an ancestor of it. That is impossible if the servers
 * still have the mounted version.
 */
async function wasApplied(
  current: ImageId,
  base: ImageId,
  { images, hasArrived }: UploadAttempt,
  servers: CommitCluster,
): Promise<boolean> {
  if (images.includes(current)) return true;
  return current !== base && (hasArrived || (await servers.wasCommitted(images)));
}

function reportConflict(
  reporter: Reporter,
  path: string,
  keptMessage: string,
  paths: readonly ByteString[],
): CommitOutcome {
  const more = paths.length > PATHS_MAX ? ", ..." : "";
  const names = paths
    .slice(0, PATHS_MAX)
    .map((each) => quoted(textOfPath(each === "" ? ("/" as ByteString) : each)));
  const description = `another deployment changed the same files or directories: ${names.join(", ")}${more}`;
  const remedy = "copy these files elsewhere, run `ciruela mount discard` and make your changes again";
  return failCommit(
    reporter,
    "conflict",
    `${printable(path)}: ${description}; ${keptMessage}. To continue, ${remedy}`,
    SYSEXIT.data,
  );
}

export function failCommit(
  reporter: Reporter,
  code: ClientErrorCode,
  message: string,
  status: number,
  more: ErrorDetails = {},
): CommitOutcome {
  return { kind: "failed", status: reporter.fail(code, message, status, more) };
}
