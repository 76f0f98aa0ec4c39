/**
 * Serves a version at a local mount point until it is unmounted.
 *
 *   mount -> report success and detach from the terminal -> unmount -> upload or keep the changes (`unmount.ts`)
 */
import type { ImageId } from "../../../kernel/core/model/ids.ts";
import { detachFromTerminal } from "../../mount/lifecycle/daemonise.ts";
import { type DiscardResult, mountTree } from "../../mount/lifecycle/mount-session.ts";
import {
  withSpaceReservation,
  openSpaceReservation,
  type SpaceReservation,
  releaseReservedSpace,
} from "../../mount/commit/space-reservation.ts";
import { withPrefetchOnWrite } from "../../mount/tree/prefetch.ts";
import type { StaleEntries } from "../../mount/tree/versions/switch-version.ts";
import { createOverlayTree, type OverlayTree } from "../../mount/tree/overlay-tree.ts";
import type { VersionReader } from "../../client/blocks/version-reader.ts";
import { osErrorName, tryOr } from "../../process/io/os-error.ts";
import { SYSEXIT } from "../session/exit-status.ts";
import { jsonObject } from "../../client/report/json-schema.ts";
import { formatProvenance, type VersionSigners } from "../../client/report/notices/version-provenance.ts";
import { READ_REASONS } from "../../client/report/reason-codes.ts";
import { quoted } from "../../client/report/text-formatting.ts";
import { lookUpUntrustedSigner } from "../../client/trust/identify-signer.ts";
import { recordUploadArrival } from "./await-upload.ts";
import { followVersions } from "./follow-new-versions.ts";
import { finishUnmount } from "./unmount.ts";
import {
  failStateDirectoryWrite,
  createMountRecord,
  type ActiveMount,
  mountToJson,
} from "./subcommand-setup.ts";
import { type MountSignature, mountSignatureOf } from "./verify-signer.ts";
import { openNewestWithTimeout, rebaseTree } from "./open-and-rebase.ts";
import { entryPointsOf } from "../../client/update/cluster-tasks.ts";

export async function serveMount(
  first: VersionReader,
  signature: MountSignature,
  mount: ActiveMount,
): Promise<number> {
  const { command, others, uploadCommand, wanted, context, location, versions } = mount;
  const { reporter, stop } = context;
  const { directory, stateDirectory } = location;
  const { path, mode, accessMs, isShared } = wanted;
  const isWritable = mode === "write";
  let version = first;
  const prepareRecord = ({ index, text }: VersionReader, signing: MountSignature): (() => void) => {
    const own = { directory, path, isWritable, image: index.image, ...signing };
    return stateDirectory.prepare(createMountRecord(command, wanted, others, own), text);
  };
  const prepareRemoteRecord = (next: VersionReader): (() => void) =>
    prepareRecord(next, mountSignatureOf(next, command));
  const prepareOwnRecord = (next: VersionReader): (() => void) =>
    prepareRecord(next, { signedMs: next.provenance.timestamp });
  const times = await versions.times.timesOf(version);
  const { access } = command;
  const untrusted = await lookUpUntrustedSigner({ path, access }, first.index.image, first.provenance);
  let reserve: SpaceReservation | null = null;
  let tree: OverlayTree;
  try {
    prepareRecord(version, signature)();
    if (isWritable) reserve = openSpaceReservation(stateDirectory.path, version.text.length);
    tree = createOverlayTree({ version, times, changes: isWritable ? stateDirectory.changes : null });
  } catch (error) {
    if (osErrorName(error) === null) throw error;
    return failStateDirectoryWrite(reporter, stateDirectory, error);
  }
  const settle = async (image: ImageId): Promise<StaleEntries> => {
    const base = version.index.image;
    const settled = await rebaseTree(tree, base, image, stateDirectory, versions, prepareOwnRecord);
    version = settled.version;
    return settled.outdated;
  };
  const discard = async (isAwaited: () => boolean): Promise<DiscardResult | null> => {
    const found = await openNewestWithTimeout(versions);
    const next = found.ok ? { ...found, times: await versions.times.timesOf(found.value) } : found;
    // If `ciruela mount discard` was interrupted, for example by Ctrl-C, keep the local changes, because the user
    // expects them to still exist.
    if (!isAwaited()) {
      if (next.ok) next.value.close();
      return null;
    }
    releaseReservedSpace(stateDirectory.path); // Free the reserved space first, because a full disk is a likely reason to discard changes.
    if (!next.ok) {
      const outdated = tree.discard();
      stateDirectory.uploadLog.clear();
      const [why] = READ_REASONS[next.code];
      return {
        outdated,
        note: `the version that the changes were based on, which may not be the newest: ${why}`,
      };
    }
    const writeRecord = prepareRemoteRecord(next.value);
    version = next.value;
    const outdated = tree.discard({ version, times: next.times });
    writeRecord();
    stateDirectory.uploadLog.clear();
    return { outdated };
  };
  const unmounted = new AbortController();
  const watchPendingUpload = (): void => {
    const { image } = version.index;
    const pollOptions = { access, features: command.features, entryPoints: entryPointsOf(command) };
    recordUploadArrival(path, pollOptions, stateDirectory.uploadLog, image, unmounted.signal).catch(
      (error: unknown) => {
        // Ignore operating system errors while tracking the pending upload, because the next commit queries the servers
        // about it again.
        if (osErrorName(error) === null) throw error;
      },
    );
  };
  let catchUp: (() => Promise<void>) | null = null;
  const mounted = await mountTree({
    directory,
    isShared,
    tree: reserve === null ? tree : withPrefetchOnWrite(withSpaceReservation(tree, reserve)),
    stateDirectory: stateDirectory.path,
    isPinned: mode === "pinned",
    catchUp: mode === "follow" ? async () => catchUp?.() : null,
    accessMs,
    totalBytes: () => version.index.totalBytes,
    settle,
    discard,
    released() {
      // On a full disk, the mount cannot reserve its disk space again. Writes will succeed again once space is freed.
      tryOr(null, () => reserve?.reset(version.text.length));
      watchPendingUpload();
    },
    crashed: (error) => reporter.note(`internal error, please report it: ${String(error)}`),
  });
  if (!mounted.ok) {
    tree.close();
    const name = quoted(wanted.directory);
    if (mounted.code === "destination")
      return reporter.fail("destination", `${name} ${mounted.detail}`, SYSEXIT.usage);
    return reporter.fail("no_mount", `${name} cannot be mounted: ${mounted.detail}`, SYSEXIT.local);
  }
  const { detach, unmounted: gone, invalidateCaches } = mounted.value;
  let isStopped = false;
  stop.addEventListener("abort", () => {
    isStopped = true;
    detach();
  });
  stateDirectory.writeKeepReason(null);
  printMounted(version, untrusted, mount, tree.isChanged);
  if (!wanted.isForeground) {
    reporter.result(SYSEXIT.ok, Math.round(performance.now()));
    detachFromTerminal(stateDirectory.log);
  }
  versions.times.store(version, tree.times);
  watchPendingUpload();
  if (mode === "follow") {
    const switchTo = async (opened: VersionReader): Promise<void> => {
      const times = await versions.times.timesOf(opened);
      version = opened;
      // If the mount record cannot be updated, as on a full disk, `ciruela mount list` shows the previous version.
      tryOr(null, () => prepareRemoteRecord(version)());
      await invalidateCaches(tree.switchTo({ version: opened, times }));
    };
    const from = { access, features: command.features, entryPoints: entryPointsOf(uploadCommand) };
    const { newest } = versions;
    catchUp = followVersions(version, {
      from,
      path,
      newest,
      reporter,
      switchTo,
      unmounted: unmounted.signal,
    });
  }
  await gone;
  unmounted.abort();
  reserve?.close();
  releaseReservedSpace(stateDirectory.path);
  const status = await finishUnmount(tree, version, mount, () => isStopped, prepareOwnRecord);
  tree.close();
  return status;
}

function printMounted(
  { index, provenance }: VersionReader,
  untrusted: VersionSigners,
  { wanted, location, context: { reporter } }: ActiveMount,
  isChanged: boolean,
): void {
  const { path, mode, directory: mountPoint } = wanted;
  const { directory, stateDirectory } = location;
  const description = isChanged
    ? `${path}: ${index.image}, with your uncommitted changes`
    : formatProvenance(path, index.image, provenance, untrusted);
  reporter.note(`${quoted(mountPoint)} shows ${description}`);
  const record = {
    directory,
    path,
    image: index.image,
    signedMs: provenance.timestamp,
    isWritable: mode === "write",
  };
  reporter.data(null, jsonObject("mount", mountToJson(record, stateDirectory, true, isChanged)));
}
