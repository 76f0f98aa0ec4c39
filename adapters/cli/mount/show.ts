/**
 * Serves a version at a local mount point until it is unmounted.
 *
 *   mount -> report success and detach from the terminal -> unmount -> upload or keep the changes (`end.ts`)
 */
import type { ImageId } from "../../../kernel/ids.ts";
import { goOnAlone } from "../../mount/background.ts";
import { type Discarded, mountTree } from "../../mount/mounted.ts";
import { keepingRoom, openRoom, type Room, takeRoom } from "../../mount/room.ts";
import { keepingWhole } from "../../mount/whole-files.ts";
import type { Outdated } from "../../mount/tree/move-on.ts";
import { createTree, type Tree } from "../../mount/tree/tree.ts";
import type { Version } from "../../mount/version.ts";
import { osErrorName } from "../../os-error.ts";
import { SYSEXIT } from "../exit.ts";
import { jsonObject } from "../output/objects.ts";
import { originSentence } from "../output/origin.ts";
import { READING_REASONS } from "../output/reasons.ts";
import { quoted } from "../output/text.ts";
import { noteArrival } from "./arrived.ts";
import { follow, type Follower } from "./follow.ts";
import { endOf } from "./end.ts";
import { failState, recordOf, type Shown } from "./run.ts";
import { type Signed, signedOf } from "./signer.ts";
import { newestSoon, settleTree } from "./versions.ts";

export async function show(first: Version, signed: Signed, shown: Shown): Promise<number> {
  const { command, others, uploadCommand: uploading, wanted, context: run, location: place, versions } = shown;
  const { reporter: voice, stop } = run;
  const { directory, stateDirectory: folder } = place;
  const { path, mode: way, accessMs, isShared } = wanted;
  const isWritable = way === "write";
  let version = first;
  const noteWith = ({ index, text }: Version, signing: Signed): (() => void) => {
    const own = { directory, path, isWritable, image: index.image, ...signing };
    return folder.prepare(recordOf(command, wanted, others, own), text);
  };
  const noteOf = (next: Version): (() => void) => noteWith(next, signedOf(next, command));
  const noteOwn = (next: Version): (() => void) => noteWith(next, { signedMs: next.origin.timestamp });
  const times = await versions.times.timesOf(version);
  let room: Room | null = null;
  let tree: Tree;
  try {
    noteWith(version, signed)();
    if (isWritable) room = openRoom(folder.path, version.text.length);
    tree = createTree({ version, times, changes: isWritable ? folder.changes : null });
  } catch (error) {
    if (osErrorName(error) === null) throw error;
    return failState(voice, folder, error);
  }
  const renewRoom = (): void => {
    try {
      room?.reset(version.text.length);
    } catch {
      // The disk is full, so the reserved space cannot be restored. Writes will succeed again once space is freed.
    }
  };
  const settle = async (image: ImageId): Promise<Outdated> => {
    const settled = await settleTree(tree, version.index.image, image, folder, versions, noteOwn);
    version = settled.version;
    return settled.outdated;
  };
  const discard = async (isAwaited: () => boolean): Promise<Discarded | null> => {
    const found = await newestSoon(versions);
    const next = found.ok ? { ...found, times: await versions.times.timesOf(found.value) } : found;
    // The discard command was interrupted, for example by Ctrl-C, so the user still expects the changes to exist.
    if (!isAwaited()) {
      if (next.ok) next.value.close();
      return null;
    }
    takeRoom(folder.path); // Free the reserved space first, because a full disk is a likely reason to discard changes.
    if (!next.ok) {
      const outdated = tree.discard();
      folder.uploadLog.clear();
      const [why] = READING_REASONS[next.code];
      return {
        outdated,
        note: `the version that the changes were based on, which may not be the newest: ${why}`,
      };
    }
    const note = noteOf(next.value);
    version = next.value;
    const outdated = tree.discard({ version, times: next.times });
    note();
    folder.uploadLog.clear();
    return { outdated };
  };
  const ended = new AbortController();
  const watchSent = (): void => {
    const { image } = version.index;
    const asking = { port: command.port, entryPoints: command.clusters[0]?.entryPoints ?? [] };
    noteArrival(path, asking, folder.uploadLog, image, ended.signal).catch((error: unknown) => {
      // An OS error is harmless here, because the next commit queries the servers itself.
      if (osErrorName(error) === null) throw error;
    });
  };
  let follower: Follower | null = null;
  const mounted = await mountTree({
    directory,
    isShared,
    tree: room === null ? tree : keepingWhole(keepingRoom(tree, room)),
    stateDirectory: folder.path,
    isPinned: way === "pinned",
    catchUp: way === "follow" ? async () => follower?.catchUp() : null,
    accessMs,
    totalBytes: () => version.index.totalBytes,
    settle,
    discard,
    released() {
      renewRoom();
      watchSent();
    },
    crashed: (error) => voice.note(`internal error, please report it: ${String(error)}`),
  });
  if (!mounted.ok) {
    tree.close();
    const name = quoted(wanted.directory);
    if (mounted.code === "destination")
      return voice.fail("destination", `${name} ${mounted.detail}`, SYSEXIT.usage);
    return voice.fail("no_mount", `${name} cannot be mounted: ${mounted.detail}`, SYSEXIT.local);
  }
  const { detach, unmounted: gone, invalidateCaches: renew } = mounted.value;
  let isStopped = false;
  stop.addEventListener("abort", () => {
    isStopped = true;
    detach();
  });
  folder.writeKeepReason(null);
  tellMounted(version, shown, tree.isChanged);
  if (!wanted.isForeground) {
    voice.result(SYSEXIT.ok, Math.round(performance.now()));
    goOnAlone(folder.log);
  }
  versions.times.store(version, tree.times);
  watchSent();
  if (way === "follow") {
    const next = async (opened: Version): Promise<void> => {
      const times = await versions.times.timesOf(opened);
      version = opened;
      try {
        noteOf(version)();
      } catch {
        // If the disk is full, the record is not updated and `ciruela mount list` shows the previous version.
      }
      await renew(tree.switchTo({ version: opened, times }));
    };
    follower = follow(version, { command: uploading, path, newest: versions.newest, reporter: voice, switchTo: next, gone });
  }
  await gone;
  ended.abort();
  room?.close();
  takeRoom(folder.path);
  const status = await endOf(tree, version, shown, () => isStopped, noteOwn);
  tree.close();
  return status;
}

function tellMounted(
  { index, origin }: Version,
  { wanted, location: place, context: { reporter: voice } }: Shown,
  isChanged: boolean,
): void {
  const { path, mode: way, directory: written } = wanted;
  const { directory, stateDirectory: folder } = place;
  const { timestamp } = origin;
  const what = isChanged
    ? `${path}: ${index.image}, with your uncommitted changes`
    : originSentence(path, index.image, origin);
  voice.note(`${quoted(written)} shows ${what}`);
  voice.data(
    null,
    jsonObject("mount", {
      directory,
      path,
      image: index.image,
      signed: timestamp === null ? null : new Date(timestamp).toISOString(),
      writable: way === "write",
      mounted: true,
      changed: isChanged,
      folder: folder.path,
    }),
  );
}
