/** Runs the kernel's routine for a mount's commit (`kernel/client/update/mount-commit.ts`), and reports its result. */
import { randomBytes } from "node:crypto";
import { commitMountChanges, type MountCommitResult } from "../../../../kernel/client/update/mount-commit.ts";
import type { UpdateNotice } from "../../../../kernel/client/update/routine.ts";
import { SOURCE_EMPTY } from "../../../../kernel/client/upload/uploader.ts";
import { unreachable } from "../../../../kernel/core/base/assert.ts";
import type { IndexBody } from "../../../../kernel/core/index/builder.ts";
import type { ImageId } from "../../../../kernel/core/model/ids.ts";
import { type SerialisedIndex, serialiseTree } from "../../../client/local/local-index.ts";
import { describeExposedFiles } from "../../../client/local/sensitive-files.ts";
import { describeRefusedBase } from "../../../client/trust/check-base-signer.ts";
import { describeEmptiedTree } from "../../../client/update/change-refusals.ts";
import { entryPointsOf } from "../../../client/update/cluster-tasks.ts";
import { locally, runUpdateRoutine } from "../../../client/update/run-routine.ts";
import { SYSEXIT } from "../../session/exit-status.ts";
import { jsonObject } from "../../../client/report/json-schema.ts";
import { READ_REASONS, formatReasonText } from "../../../client/report/reason-codes.ts";
import { printable, quoted, textOfPath, truncatedList } from "../../../client/report/text-formatting.ts";
import { printWarning, type Reporter, type Warning } from "../../../client/report/reporter.ts";
import type { ChangedTree } from "../../../mount/commit/changed-tree.ts";
import { localRangesIn, withMovedBlocks } from "../../../mount/commit/block-sources.ts";
import type { Draft } from "../../../mount/commit/draft.ts";
import { describeRewrittenChanges, findSensitiveChanges } from "../../../mount/commit/sensitive-changes.ts";
import type { UploadLog } from "../../../mount/commit/upload-log.ts";
import type { CommitError, CommitOptions, CommitServers, Replacement } from "./cluster-operations.ts";
import type { VersionReader } from "../../../client/blocks/version-reader.ts";
import { formatSuperseded } from "../../../client/report/notices/upload-messages.ts";
import { replaceExitStatusOf } from "../../output/failures.ts";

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
export type CommitOutcome = {
  /** The warnings about the files that were deployed, which have already been printed. */
  readonly warnings?: readonly Warning[];
} & (
  | { readonly kind: "made"; readonly status: 0; readonly image: ImageId }
  /** There was nothing to upload. */
  | { readonly kind: "unchanged"; readonly status: 0; readonly image?: never }
  | { readonly kind: "failed"; readonly status: number; readonly image?: never }
);

export async function runCommit(
  options: CommitOptions,
  source: CommitSource,
  changed: ChangedTree & { readonly printed: SerialisedIndex },
  servers: CommitServers,
  reporter: Reporter,
): Promise<CommitOutcome> {
  const { redo, oldImage, allowEmpty, path } = options;
  const { draft } = source;
  const mounted = source.version.index;
  const replacementOf = (tree: IndexBody, printed: SerialisedIndex): Replacement => ({
    tree,
    image: printed.index.image,
    printed,
    runs: withMovedBlocks(tree, mounted, changed, localRangesIn(tree, changed)),
  });
  const notify = (notice: UpdateNotice): void => {
    if (notice.kind === "merging")
      reporter.note(`${formatSuperseded(path, notice.winner)}: reapplying your changes on top of it`);
    else if (notice.kind === "uploading_again")
      reporter.note("no more than half of the servers have the changes: uploading them again");
    else servers.performers.notify?.(notice);
  };
  const warnings = describeRewrittenChanges(path, draft);
  for (const warning of warnings) printWarning(reporter, warning);
  const earlier = await source.uploadLog.read(mounted.image);
  const routine = commitMountChanges(
    { entryPoints: entryPointsOf(options), redo, oldImage, allowEmpty, deadlineMs: options.deadlineMs },
    {
      mounted,
      changed: replacementOf(changed.tree, changed.printed),
      earlier,
      mountedAt: source.version.provenance.timestamp ?? 0,
      newAttemptId: () => randomBytes(16).toString("hex"),
      seal: (tree) => locally(async () => replacementOf(tree, await serialiseTree(tree))),
      findSecrets: () => locally(async () => findSensitiveChanges(draft, changed)),
      beginLog: () => source.uploadLog.begin(mounted.image, changed.printed),
    },
    servers,
  );
  const result = await runUpdateRoutine(routine, { ...servers.performers, notify });
  const outcome = await reportResult(result, options, source, reporter);
  return outcome.kind === "made" ? { ...outcome, warnings } : outcome;
}

async function reportResult(
  result: MountCommitResult<CommitError>,
  options: CommitOptions,
  { directory, keptMessage }: CommitSource,
  reporter: Reporter,
): Promise<CommitOutcome> {
  const { path } = options;
  switch (result.kind) {
    case "made":
      return { kind: "made", status: SYSEXIT.ok, image: result.image };
    case "present":
      reporter.note(`the servers already have the contents of ${quoted(directory)}: nothing was uploaded`);
      return { kind: "made", status: SYSEXIT.ok, image: result.image };
    case "superseded": {
      const remedy = "to reapply them on top of it, run `ciruela mount commit --redo`";
      const message = `${formatSuperseded(path, result.by)}: ${keptMessage}; ${remedy}`;
      return failCommit(reporter, "superseded", message, SYSEXIT.again, { winner: result.by });
    }
    case "mismatch": {
      const message = `${printable(path)}: the current version is ${result.current}, but --old-image expects ${options.oldImage}; ${keptMessage}`;
      return failCommit(reporter, "superseded", message, SYSEXIT.again, { winner: result.current });
    }
    case "refused": {
      const { refusal } = result;
      if (refusal.guard === "empty") {
        const remedy = `add --allow-empty to upload it anyway, or run \`ciruela mount discard\` to restore the files`;
        const message = `${describeEmptiedTree(quoted(directory), path, refusal)}: nothing was uploaded; ${remedy}`;
        return failCommit(reporter, SOURCE_EMPTY, message, SYSEXIT.data);
      }
      if (refusal.guard === "sensitive") {
        const files = describeExposedFiles(refusal.files, (file) =>
          quoted(directory.replace(/\/+$/, "") + textOfPath(file)),
        );
        const chmod = refusal.files.some(({ cause }) => cause === "owner_only")
          ? " or make them readable with `chmod`"
          : "";
        const remedy = `remove them${chmod} and commit again, or publish a file on purpose with \`ciruela put-file\``;
        const message = `nothing was uploaded, because that would publish ${files}; ${keptMessage}; ${remedy}`;
        return failCommit(reporter, "sensitive_file", message, SYSEXIT.data);
      }
      const { code, message } = await describeRefusedBase(path, refusal.base, "run `ciruela mount commit`");
      return failCommit(reporter, code, `${message}; ${keptMessage}`, SYSEXIT.data);
    }
    case "conflict": {
      const names = result.paths.map((each) => quoted(textOfPath(each) || "/"));
      const description = `another deployment changed the same files or directories: ${truncatedList(names, PATHS_MAX)}`;
      const remedy = "copy these files elsewhere, run `ciruela mount discard` and make your changes again";
      const message = `${printable(path)}: ${description}; ${keptMessage}. To continue, ${remedy}`;
      return failCommit(reporter, "conflict", message, SYSEXIT.data);
    }
    case "unsupported":
      return failUnsupported(reporter, path);
    case "unreadable": {
      const { code, message, status } = result.failure;
      return failCommit(reporter, code, `${message}; ${keptMessage}`, status);
    }
    case "failed":
      // The cause of the failure has already been reported.
      reporter.note(keptMessage, jsonObject("error", { reason: "text_kept", message: keptMessage }));
      return { kind: "failed", status: replaceExitStatusOf(result.result) };
    default:
      return unreachable(result);
  }
}

/** Reports a version whose hash function or block size this client cannot write. */
export function failUnsupported(reporter: Reporter, path: string): CommitOutcome {
  const message = `${path}: ${formatReasonText(READ_REASONS.unsupported)}`;
  return failCommit(reporter, "unsupported", message, SYSEXIT.data);
}

export function failCommit(reporter: Reporter, ...failure: Parameters<Reporter["fail"]>): CommitOutcome {
  return { kind: "failed", status: reporter.fail(...failure) };
}
