/**
 * Uploads the changes of a mounted directory as a single conditional replace of the current version. Only changed
 * blocks are read and sent.
 */
import { join } from "node:path";
import { blocksOf } from "../../../../kernel/core/index/builder.ts";
import { BLOCKS_MAX, ENTRIES_MAX } from "../../../../kernel/core/index/limits.ts";
import { isSameTree } from "../../../../kernel/core/index/trees/same-tree.ts";
import type { UploaderReport } from "../../../../kernel/boundary/upload-events.ts";
import { serialiseTree } from "../../../client/local/local-index.ts";
import { isWriteError, runWithCleanup } from "../../../client/local/temporary-directory.ts";
import { SYSEXIT_BY_REASON, SYSEXIT } from "../../session/exit-status.ts";
import { formatReasonText, SOURCE_REASONS } from "../../../client/report/reason-codes.ts";
import { printable, quoted, textOfPath } from "../../../client/report/text-formatting.ts";
import type { Reporter } from "../../../client/report/reporter.ts";
import { ErrnoError } from "../../../process/libc.ts";
import type { SigningKey } from "../../../crypto/ssh-keys/private-keys.ts";
import { describeOsError, errnoOf, osErrorName } from "../../../process/io/os-error.ts";
import { removeQuietly } from "../../../disk/remove-directory.ts";
import { computeChangedTree } from "../../../mount/commit/changed-tree.ts";
import { withVersionReads } from "../../../mount/commit/block-sources.ts";
import type { Draft } from "../../../mount/commit/draft.ts";
import { cacheUploadedBlocks } from "../../../mount/commit/cache-uploaded-blocks.ts";
import {
  type CommitOutcome,
  failCommit,
  type CommitSource,
  runCommit,
  failUnsupported,
} from "./run-commit.ts";
import {
  type CommitOptions,
  createCommitCluster,
  DOWNLOADED_BLOCKS_FILE,
  type CommitError,
} from "./cluster-operations.ts";

export type { CommitOutcome } from "./run-commit.ts";

const REPORTED_NAMES_MAX = 100; // Maximum number of private files to name in a report, as for an ordinary upload.
/** Name of the scratch file for partly modified blocks, which exists in the changes directory during an upload. */
const COMPLETED_BLOCKS_FILE = "completed";

/**
 * Uploads a mount's changes. Reports progress, warnings and errors, but leaves it to the caller to report success.
 * @param serversFor  lets tests substitute fake servers
 */
export async function commitChanges(
  options: CommitOptions,
  mounted: CommitSource,
  reporter: Reporter,
  keys: readonly SigningKey[],
  serversFor: typeof createCommitCluster = createCommitCluster,
): Promise<CommitOutcome> {
  const { directory, version, changes, draft } = mounted;
  const { index } = version;
  // A tree without changes may still need an upload: an earlier attempt may have reached the servers before the user
  // reverted its changes locally.
  const wasSent = mounted.uploadLog.hasAttempts(index.image);
  if (!draft.isChanged && !wasSent) return reportUnchanged(reporter, directory);
  if (index.hashName !== "blake2b/256") return failUnsupported(reporter, options.path);
  const fail = ({ code, message, status }: CommitError): CommitOutcome =>
    failCommit(reporter, code, `${message}; ${mounted.keptMessage}`, status);
  if (!fitsInIndex(draft, index.blockBytes)) {
    const message = `${quoted(directory)}: ${formatReasonText(SOURCE_REASONS.index_too_large)}`;
    return fail({ code: "index_too_large", message, status: SYSEXIT.data });
  }
  const completed = join(changes, COMPLETED_BLOCKS_FILE);
  const attempt = async (): Promise<CommitOutcome> => {
    try {
      const changed = await computeChangedTree(version, draft, {
        changes,
        completed,
        onProgress: createScanProgressReporter(mounted, reporter),
      });
      if (isSameTree(index, changed.tree) && !wasSent) return reportUnchanged(reporter, directory);
      const encoded = await serialiseTree(changed.tree);
      const servers = serversFor(options, {
        changes,
        reporter,
        keys,
        storage: (disk) => withVersionReads(disk, version),
        adaptReport: (report) => adaptReport(report, mounted),
      });
      const end = await runCommit(options, mounted, { ...changed, printed: encoded }, servers, reporter);
      if (end.kind === "made") await cacheUploadedBlocks(changed, changes, mounted.cacheBytes);
      return end;
    } catch (error) {
      return fail(describeIoError(error, options.path, changes));
    }
  };
  return runWithCleanup(attempt, () => {
    removeQuietly(completed);
    removeQuietly(join(changes, DOWNLOADED_BLOCKS_FILE));
  });
}

function fitsInIndex({ entries }: Draft, blockBytes: number): boolean {
  const blocks = entries.reduce(
    (sum, entry) => sum + (entry.kind === "file" ? blocksOf(entry.size, blockBytes) : 0),
    0,
  );
  return entries.length <= ENTRIES_MAX && blocks <= BLOCKS_MAX;
}

export function reportUnchanged(reporter: Reporter, directory: string): CommitOutcome {
  reporter.note(`${quoted(directory)} has no changes: nothing was uploaded`);
  return { kind: "unchanged", status: SYSEXIT.ok };
}

/**
 * Maps the errno of a failed read of the mounted version to the reason code that other commands report for the same
 * failure.
 */
const REASON_BY_ERRNO = new Map([
  ["ESTALE", "gone"],
  ["ETIMEDOUT", "deadline"],
  ["EIO", "unreachable"],
] as const);

/** Describes an I/O error from a local file or from the version. Any other error is a bug and is rethrown. */
function describeIoError(error: unknown, path: string, changes: string): CommitError {
  if (error instanceof ErrnoError) {
    const code = REASON_BY_ERRNO.get(error.errno as "EIO") ?? "unreachable";
    const description =
      code === "gone"
        ? "a modified file needs data from the mounted version, which no server has any more"
        : "the unmodified part of a modified file cannot be downloaded from the servers";
    return { code, message: `${printable(path)}: ${code}: ${description}`, status: SYSEXIT_BY_REASON[code] };
  }
  if (osErrorName(error) === null) throw error;
  const [code, problem] = isWriteError(error)
    ? (["local_disk", `cannot be written (${errnoOf(error)}): free some disk space`] as const)
    : (["source", `cannot be used (${describeOsError(error)}): check the disk`] as const);
  return { code, message: `${quoted(changes)} ${problem}`, status: SYSEXIT.local };
}

/**
 * Adapts a scan report for a mount: names the mounted directory instead of the changes directory, and lists its private
 * files.
 */
function adaptReport(
  report: UploaderReport,
  { directory: source, draft: { privateModes } }: CommitSource,
): UploaderReport {
  if (report.type === "scan") return { ...report, source };
  if (report.type !== "scanned") return report;
  const names = [...privateModes.keys()].slice(0, REPORTED_NAMES_MAX).map((each) => textOfPath(each));
  return { ...report, source, closed: names, closedCount: privateModes.size };
}

/** Returns a throttled callback that reports hashing progress in the same form as an ordinary source scan. */
function createScanProgressReporter(
  { directory, draft }: CommitSource,
  reporter: Reporter,
): (bytes: number, bytesTotal: number) => void {
  let reportedAt = performance.now();
  return (bytes, bytesTotal) => {
    if (performance.now() - reportedAt < reporter.progressMs) return;
    reportedAt = performance.now();
    reporter.report({ type: "scan", source: directory, bytes, bytesTotal, files: draft.entries.length });
  };
}
