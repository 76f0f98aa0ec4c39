/** The cluster operations that committing a mount's changes needs, behind an interface that tests can replace. */
import { join, resolve } from "node:path";
import { mergeReleaseHistories } from "../../../kernel/client/survey/release-history.ts";
import {
  isServedByHalf,
  serversThatReplaced,
  wasServedByHalf,
} from "../../../kernel/client/upload/replace-outcome.ts";
import type { SourceBlockRange } from "../../../kernel/client/upload/uploader.ts";
import type { ImageId, VPath } from "../../../kernel/core/model/ids.ts";
import type { IndexBody } from "../../../kernel/core/index/builder.ts";
import type { PackedIndex } from "../../../kernel/core/index/packed.ts";
import { legacyRequestsOf } from "../../../kernel/core/index/blocks/legacy-requests.ts";
import type { UploaderReport } from "../../../kernel/boundary/upload-events.ts";
import type { RootName } from "../../../kernel/storage/io/syscall-types.ts";
import { byteString } from "../../../kernel/core/base/text.ts";
import { checkSignerOfRead } from "../../cli/workflows/trust/check-base-signer.ts";
import { type SerialisedIndex, serialiseTree } from "../../cli/workflows/local/local-index.ts";
import {
  withEntryPoints,
  readBaseVersion,
  formatReadError,
  surveyCluster,
} from "../../cli/workflows/read/read-image.ts";
import { replaceVersion, type ReplaceResult } from "../../cli/workflows/update/conditional-replace.ts";
import { runWithCleanup } from "../../cli/workflows/local/temporary-directory.ts";
import { trustScopeOf, loadTrustPolicy } from "../../cli/workflows/trust/trusted-keys.ts";
import { areAllServersLegacy, copyFromVersion } from "../../cli/workflows/upload/legacy-block-prefetch.ts";
import { EXIT_BY_READ_ERROR, SYSEXIT } from "../../cli/session/exit-status.ts";
import { newestTimestampOf } from "../../cli/output/notices/version-origin.ts";
import type { ClientErrorCode } from "../../cli/output/reason-codes.ts";
import type { Reporter } from "../../cli/output/reporter.ts";
import type { ClusterOptions } from "../../cli/args/options.ts";
import { ErrnoError } from "../../disk/linux/libc.ts";
import type { SigningKey } from "../../crypto/ssh-keys/private-keys.ts";
import { removeQuietly } from "../../process/io/os-error.ts";
import type { Storage } from "../../runtime/ports.ts";
import { localBlocks, withDownloadedBlocks } from "./block-sources.ts";

const SURVEY_TIMEOUT_MS = 60_000;

export type CommitOptions = ClusterOptions & {
  readonly path: VPath;
  /** How many times the changes may be reapplied on top of a newer version. */
  readonly redo: number;
  /** True if the user allows an upload that contains no files. */
  readonly allowEmpty: boolean;
};

/** The version on the servers that an upload will replace. */
export type CurrentVersion = {
  readonly index: PackedIndex;
  /** The time that our signature must be later than, in milliseconds since the Unix epoch. */
  readonly newest?: number;
  /** Another version that the servers are currently downloading. */
  readonly arriving: ImageId | null;
  /** Servers that have this version. Defaults to the entry points that the user named. */
  readonly entryPoints?: readonly string[];
};

export type CommitError = {
  readonly code: ClientErrorCode;
  readonly message: string;
  readonly status: number;
};

export type Replacement = {
  readonly tree: IndexBody;
  readonly printed: SerialisedIndex;
  readonly runs: readonly SourceBlockRange[];
  readonly there: CurrentVersion;
};

export type CommitCluster = {
  /**
   * Reads the newest version's index.
   * @param ahead  if not empty, the servers to query instead of the entry points
   */
  newest(ahead: readonly string[]): Promise<CurrentVersion | CommitError>;
  /**
   * Returns the servers that have an image other than `image` at this path. Returns an empty list if fewer than half of
   * the servers do.
   */
  replacedAt(image: ImageId): Promise<readonly string[]>;
  /** Returns true if one of these images reached half of the servers and was not rolled back. */
  wasCommitted(images: readonly ImageId[]): Promise<boolean>;
  /** Returns true if at least half of the servers have the image, so that its upload counts as successful. */
  isOnHalf(image: ImageId): Promise<boolean>;
  /**
   * Uploads a tree as a conditional replace.
   * @param retriesLeft  how many more times the changes may be reapplied on top of a newer version
   */
  replace(next: Replacement, retriesLeft: number): Promise<ReplaceResult>;
};

export type CommitClusterContext = {
  /** The directory that stores the mount's local changes. */
  readonly changes: string;
  readonly reporter: Reporter;
  readonly keys: readonly SigningKey[];
  /** Wraps the storage port from which the upload reads its blocks. */
  readonly storage: (disk: Storage) => Storage;
  /** Rewrites an uploader's report for the mount command before it is displayed to the user. */
  readonly adaptReport: (report: UploaderReport) => UploaderReport;
};

export function createCommitCluster(
  options: CommitOptions,
  { changes, reporter, keys, storage, adaptReport }: CommitClusterContext,
): CommitCluster {
  const { path, port, clusters } = options;
  const entryPoints = clusters[0]?.entryPoints ?? [];
  const surveyServers = (): ReturnType<typeof surveyCluster> =>
    surveyCluster(path, { port, entryPoints, deadlineMs: SURVEY_TIMEOUT_MS });
  return {
    async newest(ahead) {
      const trust = await loadTrustPolicy(options, path, keys);
      if (!trust.ok) return { code: "keys", message: trust.detail, status: SYSEXIT.config };
      const readOptions = ahead.length > 0 ? withEntryPoints(options, ahead) : options;
      const reading = await readBaseVersion(readOptions, { kind: "index" }, trust.value, reporter);
      if (!reading.ok) {
        const { code } = reading;
        return { code, message: formatReadError(path, reading), status: EXIT_BY_READ_ERROR[code] };
      }
      const { index, origin } = reading;
      const message = await checkSignerOfRead(trustScopeOf(options, path), reading, trust.value, reporter);
      if (message !== null) return { code: "not_signed", message, status: SYSEXIT.data };
      const arriving = origin.arriving?.image ?? null;
      return { index, newest: newestTimestampOf(origin), arriving, entryPoints: reading.entryPoints };
    },
    isOnHalf: async (image) => isServedByHalf(await surveyServers(), image),
    replacedAt: async (image) => serversThatReplaced(await surveyServers(), image),
    async wasCommitted(images) {
      const all = await surveyServers();
      const { versions } = mergeReleaseHistories(all.filter(({ answered }) => answered));
      return versions.some(
        ({ image, isTakenBack }) => images.includes(image) && !isTakenBack && wasServedByHalf(all, image),
      );
    },
    async replace({ tree, printed, runs, there: target }, retriesLeft) {
      const { index, newest, arriving } = target;
      const downloadFile = join(changes, DOWNLOADED_BLOCKS_FILE);
      const targetOptions = withEntryPoints(options, target.entryPoints ?? entryPoints);
      const prepared = {
        tree,
        runs: await downloadLegacyBlocks(tree, runs, target, targetOptions, downloadFile),
      };
      const source = { source: resolve(changes) as RootName, prepared, oldImage: index.image };
      return runWithCleanup(
        () =>
          replaceVersion(targetOptions, { ...source, ...(newest === undefined ? {} : { newest }) }, keys, {
            reporter,
            redosLeft: retriesLeft,
            arriving,
            storage: (disk) => withEncodedIndex(storage(disk), tree, printed),
            rewriteReport: adaptReport,
          }),
        () => removeQuietly(downloadFile),
      );
    },
  };
}

/** Name of a temporary file in the changes directory that holds blocks downloaded from the version being replaced. */
const DOWNLOADED_BLOCKS_FILE = "given";

/**
 * Downloads unchanged blocks in advance if all servers run 0.6.12, which requests every block of a changed file from
 * the client.
 */
async function downloadLegacyBlocks(
  tree: IndexBody,
  runs: readonly SourceBlockRange[],
  { index }: CurrentVersion,
  options: CommitOptions,
  file: string,
): Promise<readonly SourceBlockRange[]> {
  const blocks = legacyRequestsOf(tree, index).flatMap((each) => each.blocks);
  const local = localBlocks(runs);
  const missing = blocks.filter(({ block }) => !local.has(block));
  const entryPoints = options.clusters[0]?.entryPoints ?? [];
  const before = { path: options.path, index, entryPoints };
  if (missing.length === 0 || !(await areAllServersLegacy(before, options))) return runs;
  const { text } = await serialiseTree(index);
  const numbers = missing.map((each) => each.before);
  const isDownloaded = await copyFromVersion({ ...before, text }, options, (copy) => copy(file, numbers));
  if (!isDownloaded) throw new ErrnoError("EIO");
  return withDownloadedBlocks(
    runs,
    missing.map(({ block }) => block),
    byteString(Buffer.from(`/${DOWNLOADED_BLOCKS_FILE}`)),
    tree.blockBytes,
  );
}

/**
 * Wraps a storage port to reuse the already encoded index. Encoding an index of a million files again would take
 * seconds.
 */
function withEncodedIndex(disk: Storage, tree: IndexBody, printed: SerialisedIndex): Storage {
  return {
    run(request, done) {
      if (request.kind !== "seal_index" || request.tree !== tree) return disk.run(request, done);
      setImmediate(done, { ok: true, value: { kind: "sealed", ...printed } });
    },
  };
}
