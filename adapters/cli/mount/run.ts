/** What `ciruela mount` needs to know of a mount, whichever of its words is meant. */
import { resolve } from "node:path";
import type { SigningKey } from "../../keys/private.ts";
import { isBackground } from "../../mount/background.ts";
import { talkTo } from "../../mount/control.ts";
import { folderOf, type MountFolder, type MountRecord, placeOf } from "../../mount/folder.ts";
import { errnoOf, isDiskFull } from "../../os-error.ts";
import { SYSEXIT } from "../exit.ts";
import type { Run } from "../command.ts";
import { openToRead, signingKeys } from "../opening.ts";
import { quoted } from "../output/text.ts";
import type { Voice } from "../output/voice.ts";
import type { MountCommand, MountWanted } from "./command.ts";
import type { Versions } from "./versions.ts";

/** Gathered once: at the end of a mount there may be no terminal any more to ask for a passphrase. */
let gathered: ReturnType<typeof signingKeys> | null = null;

/** Keys that sign the changes; or the exit status. Closed clusters can be reached from then on. */
export async function keysFor(command: MountCommand, run: Run): Promise<readonly SigningKey[] | number> {
  const { keys, problems } = await (gathered ??= signingKeys(command, run.voice));
  if (problems.length > 0) return run.voice.fail("keys", problems.join("; "), SYSEXIT.config);
  return (await openToRead(command, run, keys)) ?? keys;
}

/** Whether a second process speaks to the user, and this one only waits for it. */
export function isBegunElsewhere({ wanted }: MountCommand): boolean {
  return wanted.kind === "begin" && !wanted.isForeground && !isBackground();
}

export type Place = { readonly directory: string; readonly folder: MountFolder };

export type Begin = Extract<MountWanted, { kind: "begin" }>;

/** A mount that has begun. */
export type Shown = {
  readonly command: MountCommand;
  /** Servers that the user has not named. */
  readonly others: readonly string[];
  /** The command with those, too. */
  readonly uploading: MountCommand;
  readonly wanted: Begin;
  readonly run: Run;
  readonly place: Place;
  readonly versions: Versions;
};

/** Where the directory is, and what is remembered of it; or the exit status. */
export function placeFor(written: string, voice: Voice): Place | number {
  let directory: string;
  try {
    directory = placeOf(written);
  } catch (error) {
    if (errnoOf(error) !== "ENOENT") throw error;
    const todo = "the working directory was removed: change to another directory, or use an absolute path";
    return voice.fail("destination", `${quoted(written)}: ${todo}`, SYSEXIT.usage);
  }
  const folder = folderOf(directory);
  if (folder !== null) return { directory, folder };
  const advice = "set HOME or XDG_STATE_HOME to an absolute path";
  return voice.fail(
    "local_disk",
    `${quoted(written)}: there is no directory in which to store the mount's state: ${advice}`,
    SYSEXIT.local,
  );
}

/** Whether the process of the mount answers. */
export async function isMounted({ path }: MountFolder): Promise<boolean> {
  const talk = await talkTo(path);
  talk?.close();
  return talk !== null;
}

export function failNotMounted(voice: Voice, written: string): number {
  return voice.fail("not_mounted", `${quoted(written)} is not mounted, and has no changes`, SYSEXIT.noInput);
}

export function failState(voice: Voice, { path }: MountFolder, error: unknown): number {
  const errno = errnoOf(error);
  const todo = `${isDiskFull(error) ? "free some disk space" : "check the disk"}, or set XDG_STATE_HOME to another directory`;
  return voice.fail("local_disk", `${quoted(path)} cannot be written (${errno}): ${todo}`, SYSEXIT.local);
}

/** With files by their whole names: the process of a mount leaves the working directory. */
export function located(command: MountCommand): MountCommand {
  const { cluster, identityFiles, trustedKeys } = command;
  return {
    ...command,
    cluster: cluster === null || cluster.startsWith("SHA256:") ? cluster : resolve(cluster),
    identityFiles: identityFiles.map((file) => resolve(file)),
    trustedKeys: trustedKeys === null ? null : resolve(trustedKeys),
  };
}

/** What a later command needs to upload as the mount would. */
export function recordOf(
  { clusters, port, redo, cluster, identityFiles, identityVariables, trustedKeys }: MountCommand,
  { isCommitOnly, cacheBytes }: Pick<MountRecord, "isCommitOnly" | "cacheBytes">,
  others: readonly string[],
  own: Pick<MountRecord, "directory" | "path" | "isWritable" | "image" | "signedMs" | "unproved">,
): MountRecord {
  const entryPoints = clusters[0]?.entryPoints ?? [];
  const asked = { entryPoints, others, port, redo };
  const keys = { cluster, identityFiles, identityVariables, trustedKeys };
  return { format: 1, ...own, isCommitOnly, cacheBytes, ...asked, ...keys, pid: process.pid };
}

/** They answer when the servers do not that the user has named. */
export function withOthers(command: MountCommand, others: readonly string[]): MountCommand {
  const clusters = command.clusters.map(({ name, entryPoints }) => ({
    name,
    entryPoints: [...new Set([...entryPoints, ...others])],
  }));
  return { ...command, clusters };
}

/** With what the mount was begun with, where the user does not say otherwise now. */
export function recalled(command: MountCommand, record: MountRecord): MountCommand {
  const { identityFiles, identityVariables } = command;
  const isNamed = identityFiles.length + identityVariables.length > 0;
  const { entryPoints, others = [], redo = 0 } = record;
  const clusters = [{ name: entryPoints.join(), entryPoints }];
  return {
    ...withOthers({ ...command, clusters }, others),
    redo: Math.max(command.redo, redo),
    port: record.port,
    cluster: command.cluster ?? record.cluster,
    trustedKeys: command.trustedKeys ?? record.trustedKeys,
    ...(isNamed ? {} : { identityFiles: record.identityFiles, identityVariables: record.identityVariables }),
  };
}
