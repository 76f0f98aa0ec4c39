/**
 * Implements `ciruela mount commit`, `discard` and `end`.
 *
 * If the mount process is running, these commands coordinate with it over its control socket. Otherwise they work
 * directly on the changes that it left in the state directory.
 */
import { setTimeout } from "node:timers/promises";
import type { ImageId } from "../../../kernel/core/model/ids.ts";
import {
  MOUNT_BUSY_MESSAGE,
  type ControlRequest,
  MOUNT_EXITED_MESSAGE,
  type ControlResponse,
  type ControlClient,
  connectToMount,
} from "../../mount/lifecycle/control-socket.ts";
import { unmountIfStale } from "../../mount/fuse/mount-unmount.ts";
import type { MountStateDirectory } from "../../mount/lifecycle/state-directory.ts";
import { findRefusedEmptying } from "../../../kernel/client/update/change-guards.ts";
import { printUnseenWarnings } from "./unseen-warnings.ts";
import { describeEmptiedTree } from "../../client/update/change-refusals.ts";
import { releaseReservedSpace } from "../../mount/commit/space-reservation.ts";
import { createOverlayTree } from "../../mount/tree/overlay-tree.ts";
import type { VersionReader } from "../../client/blocks/version-reader.ts";
import type { CommandContext } from "../command.ts";
import { SYSEXIT } from "../session/exit-status.ts";
import { quoted } from "../../client/report/text-formatting.ts";
import type { MountCommand, MountRequest } from "./options.ts";
import { promptYesNo, isInteractive } from "../session/editor-and-prompts.ts";
import {
  failNotMounted,
  isMounted,
  loadMountKeys,
  type MountLocation,
  locateMount,
  withSavedOptions,
} from "./subcommand-setup.ts";
import {
  readUncommittedChanges,
  failDamagedChanges,
  type UncommittedChanges,
  formatChangesLocation,
  uploadMountChanges,
} from "./upload-changes.ts";
import { rebaseTree, type MountVersionSource, createMountVersionSource } from "./open-and-rebase.ts";
import { NO_TRUST } from "../../client/trust/trusted-keys.ts";
import { runWithCleanup } from "../../client/local/temporary-directory.ts";
import { failRead, failWithReason } from "../output/failures.ts";
import type { Reporter } from "../../client/report/reporter.ts";
import { reportUnchanged } from "./commit/commit.ts";

const LOCK_RETRY_MS = 100;
const SUCCESS_REPLY: ControlResponse = { trouble: null };
const WAIT_NOTICE_DELAY_MS = 1_000; // Delay before printing that we are waiting for an upload. Most uploads finish sooner.
const BLOCK_TIMEOUT_MS = 30_000; // Timeout for fetching a block from the servers.
const UNDO_HINT = "check with `ciruela history`, and use `ciruela rollback` to undo it";
const ALREADY_SENT_WARNING = `an upload of these changes had already started, and the servers may still activate it: ${UNDO_HINT}`;
const UPLOADED_ON_UNMOUNT_WARNING = `the directory was just unmounted, which uploaded any changes to the servers: ${UNDO_HINT}`;

type ControlCommand = Extract<MountRequest, { kind: "commit" | "discard" | "end" }>;

/** Runs a subcommand, and restarts it if the directory is unmounted or remounted in the meantime. */
export async function runMountSubcommand(
  command: MountCommand,
  wanted: ControlCommand,
  context: CommandContext,
): Promise<number> {
  let status = await attempt(command, wanted, context, false);
  while (status === MOUNT_EXITED_MESSAGE) status = await attempt(command, wanted, context, true);
  return status;
}

/**
 * Runs a subcommand once. Returns `MOUNT_EXITED_MESSAGE` if the directory was unmounted or remounted meanwhile, so that the caller
 * restarts it.
 *
 * @param wasUnmounted true if the directory was unmounted after this command started
 */
async function attempt(
  command: MountCommand,
  { kind, directory: mountPoint }: ControlCommand,
  context: CommandContext,
  wasUnmounted: boolean,
): Promise<number | typeof MOUNT_EXITED_MESSAGE> {
  const { reporter } = context;
  const location = locateMount(mountPoint, reporter);
  if (typeof location === "number") return location;
  const { directory, stateDirectory } = location;
  const control = await connectToMount(stateDirectory.path);
  try {
    const waited = control === null ? await waitForUpload(stateDirectory, mountPoint, reporter) : "no";
    if (waited === "mounted") return MOUNT_EXITED_MESSAGE;
    if (control === null) printUnseenWarnings(stateDirectory, reporter);
    const hasWaited = control === null && (waited === "yes" || wasUnmounted);
    const isDead = control === null && unmountIfStale(directory);
    const leftoverChanges = control === null ? await readUncommittedChanges(stateDirectory) : null;
    if (leftoverChanges === "damaged")
      return kind === "discard"
        ? await discard(stateDirectory, control, mountPoint, reporter)
        : failDamagedChanges(reporter, mountPoint, stateDirectory);
    const found = stateDirectory.read();
    if (found === null || (control === null && leftoverChanges === null)) {
      if ((hasWaited && kind !== "discard") || (isDead && kind === "end")) return SYSEXIT.ok;
      if (hasWaited && kind === "discard") reporter.note(`warning: ${UPLOADED_ON_UNMOUNT_WARNING}`);
      return failNotMounted(reporter, mountPoint);
    }
    const { isWritable, isCommitOnly = false } = found.record;
    if (kind !== "end" && !isWritable)
      return failWithReason(
        reporter,
        "usage",
        `${quoted(mountPoint)} is mounted read-only, so it has no changes`,
      );
    if (kind === "discard") return await discard(stateDirectory, control, mountPoint, reporter);
    const keepsChanges = kind === "end" && isCommitOnly;
    const upload = (connection: ControlClient | null): Promise<number | typeof MOUNT_EXITED_MESSAGE> => {
      const releaseLock = connection === null ? null : stateDirectory.joinLock();
      const own = { directory: mountPoint, stateDirectory };
      const coordination = {
        control: connection,
        waitsIfBusy: kind === "end",
        sharesLock: releaseLock !== null,
      };
      return commit(withSavedOptions(command, found.record), own, coordination, context).finally(releaseLock);
    };
    const status = isWritable && !keepsChanges ? await upload(control) : SYSEXIT.ok;
    if (
      kind === "end" &&
      typeof status === "number" &&
      status !== SYSEXIT.ok &&
      (await isMounted(stateDirectory))
    )
      reporter.note(
        `${quoted(mountPoint)} is still mounted: run \`umount\` to retry the upload and keep the changes locally if it fails, or \`ciruela mount discard\` to discard them`,
      );
    const keptMessage = `the changes in ${quoted(mountPoint)} are kept on this machine: deploy them with \`ciruela mount commit\``;
    if (keepsChanges && control === null) reporter.note(keptMessage);
    if (kind === "commit" || status !== SYSEXIT.ok || control === null) return status;
    const { trouble: error } = await requestWhenIdle(control, { ask: "end" });
    if (error !== null && error !== MOUNT_EXITED_MESSAGE)
      return reporter.fail("no_mount", `${quoted(directory)}: ${error}`, SYSEXIT.local);
    await control.closed;
    if (!isWritable) return status;
    // After unmounting, the background mount process uploads any changes made since our commit. It has no terminal on
    // which to report a failure, so wait for that upload and check its result here.
    if ((await waitForUpload(stateDirectory, mountPoint, reporter)) === "mounted") {
      reporter.note(`${quoted(mountPoint)} was mounted again in the meantime`);
      return status;
    }
    printUnseenWarnings(stateDirectory, reporter);
    if ((await readUncommittedChanges(stateDirectory)) === null) return status;
    if (!keepsChanges) return await upload(null);
    reporter.note(keptMessage);
    return status;
  } finally {
    control?.close();
  }
}

/**
 * Waits for the process of an unmounted directory to finish uploading, because only one process may upload the changes.
 * Returns "yes" if it had to wait, "no" if not, and "mounted" if the directory has been mounted again.
 */
async function waitForUpload(
  stateDirectory: MountStateDirectory,
  mountPoint: string,
  reporter: Reporter,
): Promise<"yes" | "no" | "mounted"> {
  const startedAt = performance.now();
  let hasNotified = false;
  let hasWaited = false;
  while (stateDirectory.read() !== null && !stateDirectory.lock()) {
    if (await isMounted(stateDirectory)) return "mounted";
    hasWaited = true;
    if (!hasNotified && performance.now() - startedAt > WAIT_NOTICE_DELAY_MS) {
      reporter.note(`waiting for the changes in ${quoted(mountPoint)} to be uploaded`);
      hasNotified = true;
    }
    await setTimeout(LOCK_RETRY_MS);
  }
  return hasWaited ? "yes" : "no";
}

async function discard(
  stateDirectory: MountStateDirectory,
  control: ControlClient | null,
  mountPoint: string,
  reporter: Reporter,
): Promise<number | typeof MOUNT_EXITED_MESSAGE> {
  const image = stateDirectory.read()?.record.image;
  const wasSent = image !== undefined && stateDirectory.uploadLog.hasAttempts(image);
  if (control === null) stateDirectory.remove();
  const { trouble: error, note } =
    control === null ? SUCCESS_REPLY : await control.request({ ask: "discard" });
  if (error === MOUNT_EXITED_MESSAGE) return MOUNT_EXITED_MESSAGE;
  if (error !== null)
    return reporter.fail(
      "no_mount",
      `${quoted(mountPoint)}: ${error}`,
      error === MOUNT_BUSY_MESSAGE ? SYSEXIT.again : SYSEXIT.local,
    );
  reporter.note(`the changes in ${quoted(mountPoint)} were discarded`);
  if (wasSent) reporter.note(`warning: ${ALREADY_SENT_WARNING}`);
  if (note !== undefined) reporter.note(`note: ${quoted(mountPoint)} shows ${note}`);
  return SYSEXIT.ok;
}

type CommitCoordination = {
  readonly control: ControlClient | null;
  /** If true, wait for another command that is uploading the changes, instead of failing. */
  readonly waitsIfBusy: boolean;
  /** True if this command shares the state directory's lock with the mount process. */
  readonly sharesLock: boolean;
};

async function commit(
  command: MountCommand,
  location: MountLocation,
  { control, waitsIfBusy, sharesLock }: CommitCoordination,
  context: CommandContext,
): Promise<number | typeof MOUNT_EXITED_MESSAGE> {
  const { reporter } = context;
  const { stateDirectory, directory } = location;
  const first = await readUncommittedChanges(stateDirectory);
  if (first === null) return reportUnchanged(reporter, directory).status;
  // Load the keys before blocking writes, so that applications do not wait for a passphrase prompt. A closed cluster
  // also needs the keys to serve blocks.
  const keys = await loadMountKeys(command, context);
  if (typeof keys === "number") return keys;
  const allowEmpty =
    command.allowEmpty || (first !== "damaged" && (await confirmEmptyCommit(first, directory, command)));
  const hold = { ask: "hold" } as const;
  const { trouble: busy } =
    control === null
      ? SUCCESS_REPLY
      : await (waitsIfBusy ? requestWhenIdle(control, hold) : control.request(hold));
  if (busy === MOUNT_EXITED_MESSAGE) return MOUNT_EXITED_MESSAGE;
  if (busy !== null) return reporter.fail("no_mount", `${quoted(directory)}: ${busy}`, SYSEXIT.again);
  const localChanges = await readUncommittedChanges(stateDirectory);
  if (localChanges === null) return reportUnchanged(reporter, directory).status;
  if (localChanges === "damaged") return failDamagedChanges(reporter, directory, stateDirectory);
  releaseReservedSpace(stateDirectory.path);
  const { record, text, index } = localChanges;
  const { cacheBytes = 0 } = record;
  const versions = createMountVersionSource(command, record.path, NO_TRUST, {
    accessMs: BLOCK_TIMEOUT_MS,
    cacheBytes,
  });
  // Open the version that the local changes are based on. If a write changed only part of a block, the remaining bytes
  // come from that version.
  const opened = await versions.byImageId(index.image, text);
  if (!opened.ok) return failRead(command, reporter, record.path, opened);
  const version = opened.value;
  const uploadCommand = { ...command, path: record.path, allowEmpty };
  const { status, image = null } = await runWithCleanup(
    () => uploadMountChanges(uploadCommand, version, reporter, location, keys, localChanges.draft),
    (exited) => {
      const remedy = "run `ciruela mount commit` again to resume";
      if (exited) reporter.note(`${formatChangesLocation(location, record.path)}; ${remedy}`);
    },
  );
  const cleanUp = () => cleanUpAfterCommit(localChanges, version, image, stateDirectory, versions);
  if (status === SYSEXIT.ok && control === null) await cleanUp();
  if (status === SYSEXIT.ok && control !== null) {
    const { trouble: error } = await control.request({ ask: "settle", image: image ?? index.image });
    // If the mount process died before switching to the new version, clean up the committed changes on its behalf. This
    // is safe because writes have been blocked since the commit began.
    if (error === MOUNT_EXITED_MESSAGE) {
      if (sharesLock && image !== null && stateDirectory.read()?.record.image !== image) await cleanUp();
    } else if (error !== null)
      reporter.note(`warning: ${quoted(directory)} still shows the previous version: ${error}`);
  }
  version.close();
  return status;
}

/** Sends a request to the mount process, retrying while another command is uploading the changes. */
async function requestWhenIdle(control: ControlClient, request: ControlRequest): Promise<ControlResponse> {
  for (;;) {
    const reply = await control.request(request);
    if (reply.trouble !== MOUNT_BUSY_MESSAGE) return reply;
    await setTimeout(LOCK_RETRY_MS);
  }
}

/**
 * Asks the user to confirm a commit that would remove every file. This runs before writes are blocked, so applications
 * do not wait.
 */
async function confirmEmptyCommit(
  { index, record, draft }: UncommittedChanges,
  directory: string,
  { json }: MountCommand,
): Promise<boolean> {
  if (json || !isInteractive()) return false;
  const files = draft.entries.filter(({ kind }) => kind !== "directory");
  const entries = new Map(draft.entries.map((entry) => [entry.path as string, entry]));
  const loss = findRefusedEmptying(
    "mount",
    index,
    () => files.map(({ path }) => path),
    (path) => entries.get(path) ?? null,
  );
  if (loss === null) return false;
  return promptYesNo(`${describeEmptiedTree(quoted(directory), record.path, loss)}. Upload it anyway?`);
}

/**
 * Removes the state directory after its changes were uploaded without a running mount. Only the file times are saved,
 * for later mounts.
 */
async function cleanUpAfterCommit(
  { index }: UncommittedChanges,
  version: VersionReader,
  image: ImageId | null,
  stateDirectory: MountStateDirectory,
  versions: MountVersionSource,
): Promise<void> {
  try {
    if (image !== null) {
      const tree = createOverlayTree({
        version,
        times: await versions.times.timesOf(version),
        changes: stateDirectory.changes,
      });
      await rebaseTree(tree, index.image, image, stateDirectory, versions, () => () => undefined);
      tree.close();
    }
  } catch {
    // The local file times could not be saved, so later mounts will use the servers' modification times.
  }
  stateDirectory.remove();
}
