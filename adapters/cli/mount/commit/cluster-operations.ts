/** The cluster's side of a mount's commit, behind an interface that tests can replace. */
import { join, resolve } from "node:path";
import {
  type CommitCluster,
  createVersionQueries,
  type SealedTree,
} from "../../../../kernel/client/update/mount-commit.ts";
import { readBaseVersion } from "../../../../kernel/client/update/read-base.ts";
import { replaceVersion } from "../../../../kernel/client/update/replace.ts";
import type { SourceBlockRange } from "../../../../kernel/client/upload/uploader.ts";
import { assert } from "../../../../kernel/core/base/assert.ts";
import type { VPath } from "../../../../kernel/core/model/ids.ts";
import type { PackedIndex } from "../../../../kernel/core/index/packed.ts";
import { legacyRequestsOf } from "../../../../kernel/core/index/blocks/legacy-requests.ts";
import type { UploaderReport } from "../../../../kernel/boundary/upload-events.ts";
import type { RootName } from "../../../../kernel/storage/io/syscall-types.ts";
import { byteString } from "../../../../kernel/core/base/text.ts";
import { checkSignerOfRead } from "../../../client/trust/check-base-signer.ts";
import { type SerialisedIndex, serialiseTree } from "../../../client/local/local-index.ts";
import { withEntryPoints } from "../../../client/read/read-image.ts";
import { createReplaceSession, replaceSettingsOf } from "../../../client/update/conditional-replace.ts";
import { locally, type StepPerformers } from "../../../client/update/run-routine.ts";
import { trustScopeOf, type TrustPolicy, loadTrustPolicy } from "../../../client/trust/trusted-keys.ts";
import { copyFromVersion } from "../../../client/blocks/copy-version.ts";
import { areAllServersLegacy } from "../../../client/upload/legacy-servers.ts";
import { type SysexitReason, SYSEXIT_BY_REASON } from "../../session/exit-status.ts";
import type { ClientErrorCode } from "../../../client/report/reason-codes.ts";
import type { Reporter } from "../../../client/report/reporter.ts";
import { ErrnoError } from "../../../process/libc.ts";
import type { SigningKey } from "../../../crypto/ssh-keys/private-keys.ts";
import type { Storage } from "../../../runtime/ports.ts";
import { localBlocks, withDownloadedBlocks } from "../../../mount/commit/block-sources.ts";
import { formatReadError } from "../../../client/read/read-errors.ts";
import type { MountCommand } from "../options.ts";
import { entryPointsOf } from "../../../client/update/cluster-tasks.ts";

export type CommitOptions = Omit<MountCommand, "wanted"> & { readonly path: VPath };

export type CommitError = {
  readonly code: ClientErrorCode;
  readonly message: string;
  readonly status: number;
};

/** A tree that is ready for upload: its encoded index, and the block ranges that the client supplies. */
export type Replacement = SealedTree & {
  readonly printed: SerialisedIndex;
  readonly runs: readonly SourceBlockRange[];
};

export type CommitServers = CommitCluster<Replacement, CommitError> & {
  /** Performs the steps of this object's routines. */
  readonly performers: StepPerformers;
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
): CommitServers {
  const { path } = options;
  const settings = replaceSettingsOf(options);
  let trust: TrustPolicy | null = null;
  let uploading: Replacement | null = null;
  const session = createReplaceSession(options, {
    keys,
    reporter,
    connections: 1,
    trust() {
      assert(trust !== null, "the trusted keys are loaded before a version is read");
      return trust;
    },
    storage: (disk) => (uploading === null ? disk : withEncodedIndex(storage(disk), uploading)),
    rewriteReport: adaptReport,
  });
  const failure = (code: SysexitReason, message: string) =>
    ({ ok: false, failure: { code, message, status: SYSEXIT_BY_REASON[code] } }) as const;
  return {
    ...createVersionQueries(settings),
    performers: session.performers,
    *newest(entryPoints, deadlineMs) {
      const loaded = yield* locally(() => loadTrustPolicy(options, path, keys));
      if (!loaded.ok) return failure("keys", loaded.detail);
      trust = loaded.value;
      const base = yield* readBaseVersion({ ...settings, entryPoints, deadlineMs });
      if (!base.ok) return failure(base.code, formatReadError(path, base, options.access.diagnostics));
      const scope = trustScopeOf(options, path);
      const message = yield* locally(() =>
        checkSignerOfRead(scope, base, loaded.value, reporter, { ifRevoked: "defer" }),
      );
      return message === null ? base : failure("not_signed", message);
    },
    *replace(next, replaced, replaceOptions, deadlineMs) {
      const file = join(changes, DOWNLOADED_BLOCKS_FILE);
      const from = withEntryPoints(options, replaced.entryPoints);
      const runs = yield* locally(() => downloadLegacyBlocks(next, replaced.index, from, file));
      uploading = next;
      const source = { source: resolve(changes) as RootName, prepared: { tree: next.tree, runs } };
      const result = yield* replaceVersion({ ...settings, deadlineMs }, source, replaced, replaceOptions);
      session.reportResult(result, null);
      return result;
    },
  };
}

/** Name of a temporary file in the changes directory that holds blocks downloaded from the version being replaced. */
export const DOWNLOADED_BLOCKS_FILE = "given";

/**
 * Downloads unchanged blocks in advance if all servers run 0.6.12, which requests every block of a changed file from
 * the client.
 */
async function downloadLegacyBlocks(
  { tree, runs }: Replacement,
  index: PackedIndex,
  options: CommitOptions,
  file: string,
): Promise<readonly SourceBlockRange[]> {
  const blocks = legacyRequestsOf(tree, index).flatMap((each) => each.blocks);
  const local = localBlocks(runs);
  const missing = blocks.filter(({ block }) => !local.has(block));
  const before = { path: options.path, index, entryPoints: entryPointsOf(options) };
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
function withEncodedIndex(disk: Storage, { tree, printed }: Replacement): Storage {
  return {
    run(request, done) {
      if (request.kind !== "seal_index" || request.tree !== tree) return disk.run(request, done);
      setImmediate(done, { ok: true, value: { kind: "sealed", ...printed } });
    },
  };
}
