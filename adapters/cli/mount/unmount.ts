/**
 * Handles local changes after a directory is unmounted: uploads them, or keeps them on this machine and records why.
 */
import type { KeepReason } from "../../mount/lifecycle/state-directory.ts";
import { isHostShuttingDown } from "../../mount/lifecycle/shutdown-detection.ts";
import type { OverlayTree } from "../../mount/tree/overlay-tree.ts";
import type { VersionReader } from "../../client/blocks/version-reader.ts";
import { SYSEXIT } from "../session/exit-status.ts";
import { UPLOAD_OUTCOME_TEXTS } from "../../client/report/reason-codes.ts";
import { quoted } from "../../client/report/text-formatting.ts";
import { withFail } from "../../client/report/reporter.ts";
import { loadMountKeys, type ActiveMount } from "./subcommand-setup.ts";
import { uploadMountChanges } from "./upload-changes.ts";
import { saveUnseenWarnings } from "./unseen-warnings.ts";
import { rebaseTree } from "./open-and-rebase.ts";

/** Uploads or keeps the changes of an unmounted tree, and returns the exit status. */
export async function finishUnmount(
  tree: OverlayTree,
  version: VersionReader,
  { uploadCommand, wanted, context, location, versions }: ActiveMount,
  isStopped: () => boolean,
  prepareRecord: (version: VersionReader) => () => void,
): Promise<number> {
  const { stateDirectory } = location;
  if (!tree.isChanged && !stateDirectory.uploadLog.hasAttempts(version.index.image)) {
    versions.times.store(version, tree.times);
    tree.discard(); // Drop any timestamps that were set locally.
    return SYSEXIT.ok;
  }
  const { isCommitOnly, isForeground, path } = wanted;
  const keepChanges = (keepReason: KeepReason, status: number): number => {
    stateDirectory.writeKeepReason(keepReason);
    const remedy = "deploy them with `ciruela mount commit`, or discard them with `ciruela mount discard`";
    context.reporter.note(`the changes in ${quoted(location.directory)} are kept on this machine: ${remedy}`);
    return status;
  };
  if (isCommitOnly) return keepChanges(COMMIT_ONLY, SYSEXIT.ok);
  if ((isStopped() && !isForeground) || (await isHostShuttingDown())) return keepChanges(STOPPED, SYSEXIT.ok);
  if (!isForeground)
    context.stop.addEventListener("abort", () => process.exit(keepChanges(STOPPED, SYSEXIT.ok)));
  const keys = await loadMountKeys(uploadCommand, context);
  if (typeof keys === "number") return keepChanges(NO_KEYS, keys);
  let keepReason: KeepReason = { reason: "unreachable", message: UPLOAD_OUTCOME_TEXTS.unreachable };
  const reporter = withFail({
    ...context.reporter,
    error(reason, message, details) {
      keepReason = { reason, message };
      context.reporter.error(reason, message, details);
    },
    report(report) {
      if (report.type === "finished" && !report.ok)
        keepReason = { reason: report.why, message: UPLOAD_OUTCOME_TEXTS[report.why] };
      context.reporter.report(report);
    },
  });
  const command = { ...uploadCommand, path };
  const {
    status,
    image = null,
    warnings = [],
  } = await uploadMountChanges(command, version, reporter, location, keys);
  if (status !== SYSEXIT.ok) return keepChanges(keepReason, status);
  if (!isForeground) saveUnseenWarnings(stateDirectory, warnings);
  if (image === null) tree.discard();
  else {
    try {
      await rebaseTree(tree, version.index.image, image, stateDirectory, versions, prepareRecord);
    } catch {
      // The local file times could not be saved, so later mounts will use the servers' modification times.
      tree.discard();
    }
  }
  return status;
}

const COMMIT_ONLY: KeepReason = {
  reason: "commit_only",
  message: "the directory was mounted with --commit-only",
};
const STOPPED: KeepReason = {
  reason: "stopped",
  message: "the mount process was terminated by a signal, or the system shut down",
};
const NO_KEYS: KeepReason = { reason: "keys", message: "no signing key was available" };
