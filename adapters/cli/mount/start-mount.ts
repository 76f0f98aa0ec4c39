/**
 * Starts `ciruela mount -d PATH DIR HOST...`: locks the mount point against other processes and opens the version to be
 * mounted.
 */
import { setTimeout } from "node:timers/promises";
import { runInBackground, isBackground } from "../../mount/lifecycle/daemonise.ts";
import { readUtf8 } from "../../process/io/utf8-file.ts";
import type { CommandContext } from "../command.ts";
import { SYSEXIT } from "../session/exit-status.ts";
import { setUpReadAccess } from "../session/load-credentials.ts";
import { quoted } from "../../client/report/text-formatting.ts";
import type { MountCommand } from "./options.ts";
import {
  type StartMountRequest,
  failStateDirectoryWrite,
  isMounted,
  loadMountKeys,
  withAbsolutePaths,
  type MountLocation,
  locateMount,
  withFallbackServers,
} from "./subcommand-setup.ts";
import { hasUnseenWarnings, printUnseenWarnings } from "./unseen-warnings.ts";
import { serveMount } from "./serve-mount.ts";
import { checkMountedSigner, mountSignatureOf } from "./verify-signer.ts";
import { readUncommittedChanges, failDamagedChanges } from "./upload-changes.ts";
import { createMountVersionSource } from "./open-and-rebase.ts";
import { loadTrustPolicy } from "../../client/trust/trusted-keys.ts";
import { findFallbackServers } from "../../../kernel/client/watch/fallback-servers.ts";
import { statusPerformers } from "../../client/update/cluster-tasks.ts";
import { runUpdateRoutine } from "../../client/update/run-routine.ts";
import { failRead, failWithReason } from "../output/failures.ts";

/**
 * How long to wait for the lock on the mount's state directory. A previous mount process keeps the lock after
 * unmounting, until it has uploaded its changes.
 */
const LOCK_TIMEOUT_MS = 10_000;
const LOCK_RETRY_MS = 100;

export async function startMount(
  command: MountCommand,
  wanted: StartMountRequest,
  context: CommandContext,
): Promise<number> {
  const { reporter } = context;
  if (!wanted.isForeground && !isBackground()) {
    context.behaviour.printsResult = false;
    const result = await runInBackground();
    if (result.ok) return result.value;
    return reporter.fail("no_mount", `the background mount process ${result.detail}`, SYSEXIT.local);
  }
  const location = locateMount(wanted.directory, reporter);
  if (typeof location === "number") return location;
  const { stateDirectory } = location;
  const lockError = await acquireLock(location).catch((error: unknown) =>
    failStateDirectoryWrite(reporter, stateDirectory, error),
  );
  if (typeof lockError === "number") return lockError;
  if (lockError !== null)
    return reporter.fail("mounted", `${quoted(wanted.directory)} ${lockError}`, SYSEXIT.local);
  printUnseenWarnings(stateDirectory, reporter);
  const status = await openAndServe(withAbsolutePaths(command), wanted, location, context);
  if ((await readUncommittedChanges(stateDirectory)) !== null) return status;
  if (hasUnseenWarnings(stateDirectory)) stateDirectory.removeAllButMessages();
  else stateDirectory.remove();
  return status;
}

async function openAndServe(
  command: MountCommand,
  wanted: StartMountRequest,
  location: MountLocation,
  context: CommandContext,
): Promise<number> {
  const { reporter } = context;
  const localChanges = await readUncommittedChanges(location.stateDirectory);
  const isWritable = wanted.mode === "write";
  if (localChanges === "damaged")
    return failDamagedChanges(reporter, wanted.directory, location.stateDirectory);
  if (localChanges !== null && (!isWritable || localChanges.record.path !== wanted.path)) {
    const { path } = localChanges.record;
    const message = `${quoted(wanted.directory)} has uncommitted changes to ${path}: deploy them with \`ciruela mount commit\`, discard them with \`ciruela mount discard\`, or mount ${path} with --write to continue editing`;
    return reporter.fail("changes_kept", message, SYSEXIT.local);
  }
  const keys = isWritable
    ? await loadMountKeys(command, context)
    : await setUpReadAccess(command, context, null);
  if (typeof keys === "number") return keys;
  const trust = await loadTrustPolicy(command, wanted.path, keys ?? undefined);
  if (!trust.ok) return failWithReason(reporter, "keys", trust.detail);
  const versions = createMountVersionSource(command, wanted.path, trust.value, wanted);
  const first = await (localChanges === null
    ? versions.newest()
    : versions.byImageId(localChanges.record.image, localChanges.text));
  if (!first.ok) return failRead(command, reporter, wanted.path, first);
  // A version that is opened by image ID comes without signatures, so take them from the saved mount record.
  const signature =
    localChanges === null
      ? mountSignatureOf(first.value, command)
      : { signedMs: localChanges.record.signedMs, unproved: localChanges.record.unproved };
  const record = { path: wanted.path, image: first.value.index.image, ...signature };
  const refusal = isWritable ? await checkMountedSigner(command, record, trust.value, reporter) : null;
  if (refusal !== null) {
    first.value.close();
    return failWithReason(reporter, "not_signed", refusal);
  }
  const others =
    localChanges?.record.others ??
    (await runUpdateRoutine(findFallbackServers(first.value.provenance), statusPerformers(command.access)));
  const withFallbacks = withFallbackServers(command, others);
  const clusterAccess = {
    versions: createMountVersionSource(withFallbacks, wanted.path, trust.value, wanted),
    uploadCommand: withFallbacks,
  };
  return serveMount(first.value, signature, { command, others, wanted, context, location, ...clusterAccess });
}

/** Acquires the lock on the mount's state directory. Returns null on success, or else the reason for the failure. */
async function acquireLock({ directory, stateDirectory }: MountLocation): Promise<string | null> {
  const deadline = performance.now() + LOCK_TIMEOUT_MS;
  while (!stateDirectory.lock()) {
    if (await isMounted(stateDirectory))
      return isMountedInThisNamespace(directory)
        ? "is already mounted"
        : "is already mounted in another mount namespace, such as one left by `unshare`: run `ciruela mount end` to unmount it";
    if (performance.now() > deadline)
      return "was unmounted, and its changes are still being uploaded: run `ciruela mount end` to wait for the upload";
    await setTimeout(LOCK_RETRY_MS);
  }
  return null;
}

/** Returns true if the directory is mounted in this process's mount namespace. */
function isMountedInThisNamespace(directory: string): boolean {
  const escapedPath = directory.replace(
    /[ \t\n\\]/g,
    (char) => `\\${char.charCodeAt(0).toString(8).padStart(3, "0")}`,
  );
  return readUtf8("/proc/self/mountinfo").includes(` ${escapedPath} `);
}
