/**
 * Handles local changes after a directory is unmounted: uploads them, or keeps them on this machine and records why.
 */
import type { KeptWhy } from "../../mount/folder.ts";
import { isStopping } from "../../mount/stopping.ts";
import type { Tree } from "../../mount/tree/tree.ts";
import type { Version } from "../../mount/version.ts";
import { SYSEXIT } from "../exit.ts";
import { WHY_WORDS } from "../output/reasons.ts";
import { quoted } from "../output/text.ts";
import { withFail } from "../output/voice.ts";
import { keysFor, type Shown } from "./run.ts";
import { uploadChanges } from "./upload.ts";
import { settleTree } from "./versions.ts";

/** Uploads or keeps the changes of an unmounted tree, and returns the exit status. */
export async function endOf(
  tree: Tree,
  version: Version,
  { uploadCommand: uploading, wanted, context: run, location: place, versions }: Shown,
  isStopped: () => boolean,
  noteOf: (version: Version) => () => void,
): Promise<number> {
  const { stateDirectory: folder } = place;
  if (!tree.isChanged && !folder.uploadLog.hasAttempts(version.index.image)) {
    versions.times.store(version, tree.times);
    tree.discard(); // Drop any timestamps that were set locally.
    return SYSEXIT.ok;
  }
  const { isCommitOnly, isForeground, path } = wanted;
  const keep = (why: KeptWhy, status: number): number => {
    folder.writeKeepReason(why);
    const todo = "deploy them with `ciruela mount commit`, or discard them with `ciruela mount discard`";
    run.reporter.note(`the changes in ${quoted(place.directory)} are kept on this machine: ${todo}`);
    return status;
  };
  if (isCommitOnly) return keep(COMMIT_ONLY, SYSEXIT.ok);
  if ((isStopped() && !isForeground) || (await isStopping())) return keep(STOPPED, SYSEXIT.ok);
  if (!isForeground) run.stop.addEventListener("abort", () => process.exit(keep(STOPPED, SYSEXIT.ok)));
  const keys = await keysFor(uploading, run);
  if (typeof keys === "number") return keep(NO_KEYS, keys);
  let why: KeptWhy = { reason: "unreachable", message: WHY_WORDS.unreachable };
  const voice = withFail({
    ...run.reporter,
    error(reason, message, more) {
      why = { reason, message };
      run.reporter.error(reason, message, more);
    },
    report(report) {
      if (report.type === "finished" && !report.ok)
        why = { reason: report.why, message: WHY_WORDS[report.why] };
      run.reporter.report(report);
    },
  });
  const command = { ...uploading, path };
  const { status, image } = await uploadChanges(command, version, voice, place, keys);
  if (status !== SYSEXIT.ok) return keep(why, status);
  if (image === null) tree.discard();
  else {
    try {
      await settleTree(tree, version.index.image, image, folder, versions, noteOf);
    } catch {
      // The local file times could not be saved, so later mounts will use the servers' modification times.
      tree.discard();
    }
  }
  return status;
}

const COMMIT_ONLY: KeptWhy = {
  reason: "commit_only",
  message: "the directory was mounted with --commit-only",
};
const STOPPED: KeptWhy = {
  reason: "stopped",
  message: "the mount process was terminated by a signal, or the system shut down",
};
const NO_KEYS: KeptWhy = { reason: "keys", message: "no signing key was available" };
