/**
 * Implements `ciruela mount commit`, `discard` and `end`.
 *
 * If the mount process is running, these commands coordinate with it over its control socket. Otherwise they work
 * directly on the changes that it left in the state directory.
 */
import { setTimeout } from "node:timers/promises";
import type { ImageId } from "../../../kernel/ids.ts";
import { BUSY, type Demand, ENDED, type Reply, type Talk, talkTo } from "../../mount/control.ts";
import { takeAwayDead } from "../../mount/fuse/attach.ts";
import type { MountFolder } from "../../mount/folder.ts";
import { lossOf, lossSentence } from "../../mount/lost-files.ts";
import { takeRoom } from "../../mount/room.ts";
import { createTree } from "../../mount/tree/tree.ts";
import type { Version } from "../../mount/version.ts";
import type { Run } from "../command.ts";
import { SYSEXIT } from "../exit.ts";
import { quoted } from "../output/text.ts";
import type { MountCommand, MountWanted } from "./command.ts";
import { agrees, isTerminal } from "../steps/editor.ts";
import { failed } from "../steps/read.ts";
import { failNotMounted, isMounted, keysFor, type Place, placeFor, recalled } from "./run.ts";
import { changesIn, failDamaged, type Kept, keptSentence, uploadChanges } from "./upload.ts";
import { settleTree, type Versions, versionsOf } from "./versions.ts";
import { NO_TRUST } from "../steps/trust.ts";
import { leaveAfter } from "../steps/temporary.ts";

const LOCK_AGAIN_MS = 100;
const DONE: Reply = { trouble: null };
const TOLD_MS = 1_000; // Delay before printing that we are waiting for an upload. Most uploads finish sooner.
const ACCESS_MS = 30_000; // Timeout for fetching a block from the servers.
const LOOK = "check with `ciruela history`, and use `ciruela rollback` to undo it";
const SENT_BEFORE = `an upload of these changes had already started, and the servers may still activate it: ${LOOK}`;
const UPLOADED_BY_END = `the directory was just unmounted, which uploaded any changes to the servers: ${LOOK}`;

type Later = Extract<MountWanted, { kind: "commit" | "discard" | "end" }>;

/**
 * Runs a subcommand, and restarts it if the directory is unmounted or remounted in the meantime.
 *
 * @param wasThere true if the directory was unmounted after this command started
 */
export async function perform(
  command: MountCommand,
  wanted: Later,
  run: Run,
  wasThere = false,
): Promise<number> {
  const status = await attempt(command, wanted, run, wasThere);
  return status === ENDED ? perform(command, wanted, run, true) : status;
}

/**
 * Runs a subcommand once. Returns `ENDED` if the directory was unmounted or remounted meanwhile, so that the caller
 * restarts it.
 */
async function attempt(
  command: MountCommand,
  { kind, directory: written }: Later,
  run: Run,
  wasThere: boolean,
): Promise<number | typeof ENDED> {
  const place = placeFor(written, run.reporter);
  if (typeof place === "number") return place;
  const { directory, stateDirectory: folder } = place;
  const talk = await talkTo(folder.path);
  try {
    const waited = talk === null ? await waitForUpload(folder, written, run) : "no";
    if (waited === "mounted") return ENDED;
    const hasWaited = talk === null && (waited === "yes" || wasThere);
    const isDead = talk === null && takeAwayDead(directory);
    const left = talk === null ? await changesIn(folder) : null;
    if (left === "damaged")
      return kind === "discard"
        ? await discard(folder, talk, written, run)
        : failDamaged(run.reporter, written, folder);
    const found = folder.read();
    if (found === null || (talk === null && left === null)) {
      if ((hasWaited && kind !== "discard") || (isDead && kind === "end")) return SYSEXIT.ok;
      if (hasWaited && kind === "discard") run.reporter.note(`warning: ${UPLOADED_BY_END}`);
      return failNotMounted(run.reporter, written);
    }
    const { isWritable, isCommitOnly = false } = found.record;
    if (kind !== "end" && !isWritable)
      return run.reporter.fail(
        "usage",
        `${quoted(written)} is mounted read-only, so it has no changes`,
        SYSEXIT.usage,
      );
    if (kind === "discard") return await discard(folder, talk, written, run);
    const isKept = kind === "end" && isCommitOnly;
    const upload = (by: Talk | null): Promise<number | typeof ENDED> => {
      const leave = by === null ? null : folder.joinLock();
      const own = { directory: written, stateDirectory: folder };
      const turn = { control: by, waitsIfBusy: kind === "end", sharesLock: leave !== null };
      return commit(recalled(command, found.record), own, turn, run).finally(leave);
    };
    const status = isWritable && !isKept ? await upload(talk) : SYSEXIT.ok;
    if (kind === "end" && typeof status === "number" && status !== SYSEXIT.ok && (await isMounted(folder)))
      run.reporter.note(
        `${quoted(written)} is still mounted: run \`umount\` to retry the upload and keep the changes locally if it fails, or \`ciruela mount discard\` to discard them`,
      );
    const kept = `the changes in ${quoted(written)} are kept on this machine: deploy them with \`ciruela mount commit\``;
    if (isKept && talk === null) run.reporter.note(kept);
    if (kind === "commit" || status !== SYSEXIT.ok || talk === null) return status;
    const { trouble } = await askAfterOthers(talk, { ask: "end" });
    if (trouble !== null && trouble !== ENDED)
      return run.reporter.fail("no_mount", `${quoted(directory)}: ${trouble}`, SYSEXIT.local);
    await talk.closed;
    if (!isWritable) return status;
    // The mount process uploads any changes made since our commit. It has no terminal to report a failure, so wait and
    // check here.
    if ((await waitForUpload(folder, written, run)) === "mounted") {
      run.reporter.note(`${quoted(written)} was mounted again in the meantime`);
      return status;
    }
    if ((await changesIn(folder)) === null) return status;
    if (!isKept) return await upload(null);
    run.reporter.note(kept);
    return status;
  } finally {
    talk?.close();
  }
}

/**
 * Waits for the process of an unmounted directory to finish uploading, because only one process may upload the changes.
 * Returns "yes" if it had to wait, "no" if not, and "mounted" if the directory has been mounted again.
 */
async function waitForUpload(
  folder: MountFolder,
  written: string,
  { reporter: voice }: Run,
): Promise<"yes" | "no" | "mounted"> {
  const begun = performance.now();
  let isTold = false;
  let hasWaited = false;
  while (folder.read() !== null && !folder.lock()) {
    if (await isMounted(folder)) return "mounted";
    hasWaited = true;
    if (!isTold && performance.now() - begun > TOLD_MS) {
      voice.note(`waiting for the changes in ${quoted(written)} to be uploaded`);
      isTold = true;
    }
    await setTimeout(LOCK_AGAIN_MS);
  }
  return hasWaited ? "yes" : "no";
}

async function discard(
  folder: MountFolder,
  talk: Talk | null,
  written: string,
  run: Run,
): Promise<number | typeof ENDED> {
  const image = folder.read()?.record.image;
  const wasSent = image !== undefined && folder.uploadLog.hasAttempts(image);
  if (talk === null) folder.remove();
  const { trouble, note } = talk === null ? DONE : await talk.request({ ask: "discard" });
  if (trouble === ENDED) return ENDED;
  if (trouble !== null)
    return run.reporter.fail(
      "no_mount",
      `${quoted(written)}: ${trouble}`,
      trouble === BUSY ? SYSEXIT.again : SYSEXIT.local,
    );
  run.reporter.note(`the changes in ${quoted(written)} were discarded`);
  if (wasSent) run.reporter.note(`warning: ${SENT_BEFORE}`);
  if (note !== undefined) run.reporter.note(`note: ${quoted(written)} shows ${note}`);
  return SYSEXIT.ok;
}

type Turn = {
  readonly control: Talk | null;
  /** If true, wait for another command that is uploading the changes, instead of failing. */
  readonly waitsIfBusy: boolean;
  /** True if this command shares the state directory's lock with the mount process. */
  readonly sharesLock: boolean;
};

async function commit(
  command: MountCommand,
  place: Place,
  { control: talk, waitsIfBusy: waits, sharesLock: isJoined }: Turn,
  run: Run,
): Promise<number | typeof ENDED> {
  const { stateDirectory: folder, directory } = place;
  const unchanged = (): number => {
    run.reporter.note(`${quoted(directory)} has no changes: nothing was uploaded`);
    return SYSEXIT.ok;
  };
  const first = await changesIn(folder);
  if (first === null) return unchanged();
  // Load the keys before blocking writes, so that applications do not wait for a passphrase prompt. A closed cluster
  // also needs the keys to serve blocks.
  const keys = await keysFor(command, run);
  if (typeof keys === "number") return keys;
  const allowEmpty =
    command.allowEmpty || (first !== "damaged" && (await agreesToLoss(first, directory, command)));
  const hold = { ask: "hold" } as const;
  const { trouble: busy } =
    talk === null ? DONE : await (waits ? askAfterOthers(talk, hold) : talk.request(hold));
  if (busy === ENDED) return ENDED;
  if (busy !== null) return run.reporter.fail("no_mount", `${quoted(directory)}: ${busy}`, SYSEXIT.again);
  const kept = await changesIn(folder);
  if (kept === null) return unchanged();
  if (kept === "damaged") return failDamaged(run.reporter, directory, folder);
  takeRoom(folder.path);
  const { record, text, index } = kept;
  const { cacheBytes = 0 } = record;
  const versions = versionsOf(command, record.path, NO_TRUST, { accessMs: ACCESS_MS, cacheBytes });
  // Open the base version, which supplies the rest of any block that was only partly overwritten.
  const opened = await versions.byImageId(index.image, text);
  if (!opened.ok) return failed(run.reporter, record.path, opened);
  const version = opened.value;
  const uploading = { ...command, path: record.path, allowEmpty };
  const { status, image } = await leaveAfter(
    () => uploadChanges(uploading, version, run.reporter, place, keys, kept.draft),
    (exited) => {
      const todo = "run `ciruela mount commit` again to resume";
      if (exited) run.reporter.note(`${keptSentence(place, record.path)}; ${todo}`);
    },
  );
  if (status !== SYSEXIT.ok || talk === null) {
    if (status === SYSEXIT.ok) await settleLeft(kept, version, image, folder, versions);
    version.close();
    return status;
  }
  const { trouble } = await talk.request({ ask: "settle", image: image ?? index.image });
  // The mount process was killed. Unless it had already switched to the new version, nothing was written since we
  // blocked writes, so clean up here.
  if (trouble === ENDED && isJoined && image !== null && folder.read()?.record.image !== image)
    await settleLeft(kept, version, image, folder, versions);
  else if (trouble !== null && trouble !== ENDED)
    run.reporter.note(`warning: ${quoted(directory)} still shows the previous version: ${trouble}`);
  version.close();
  return status;
}

/** Sends a request to the mount process, retrying while another command is uploading the changes. */
async function askAfterOthers(talk: Talk, demand: Demand): Promise<Reply> {
  for (;;) {
    const reply = await talk.request(demand);
    if (reply.trouble !== BUSY) return reply;
    await setTimeout(LOCK_AGAIN_MS);
  }
}

/**
 * Asks the user to confirm a commit that would remove every file. This runs before writes are blocked, so applications
 * do not wait.
 */
async function agreesToLoss(
  { index, record, draft }: Kept,
  directory: string,
  { json }: MountCommand,
): Promise<boolean> {
  const loss = lossOf(index, draft);
  if (loss === null || json || !isTerminal()) return false;
  return agrees(`${lossSentence(directory, record.path, loss)}. Upload it anyway?`);
}

/**
 * Removes the state directory after its changes were uploaded without a running mount. Only the file times are saved,
 * for later mounts.
 */
async function settleLeft(
  { index }: Kept,
  version: Version,
  image: ImageId | null,
  folder: MountFolder,
  versions: Versions,
): Promise<void> {
  try {
    if (image !== null) {
      const tree = createTree({ version, times: await versions.times.timesOf(version), changes: folder.changes });
      await settleTree(tree, index.image, image, folder, versions, () => () => undefined);
      tree.close();
    }
  } catch {
    // The local file times could not be saved, so later mounts will use the servers' modification times.
  }
  folder.remove();
}
