/**
 * Helpers shared by all `ciruela mount` subcommands: loading keys, locating a mount's state directory, and saving and
 * restoring its options.
 */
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

/**
 * The signing keys are loaded once and cached, because there may be no terminal for a passphrase prompt at unmount
 * time.
 */
let gathered: ReturnType<typeof signingKeys> | null = null;

/**
 * Loads the keys that sign changes and sets up access to closed clusters. Returns the keys, or an exit status on
 * failure.
 */
export async function keysFor(command: MountCommand, run: Run): Promise<readonly SigningKey[] | number> {
  const { keys, problems } = await (gathered ??= signingKeys(command, run.reporter));
  if (problems.length > 0) return run.reporter.fail("keys", problems.join("; "), SYSEXIT.config);
  return (await openToRead(command, run, keys)) ?? keys;
}

/**
 * Returns true if this process should start the mount in a background process and only wait for that process to report.
 */
export function isBegunElsewhere({ wanted }: MountCommand): boolean {
  return wanted.kind === "begin" && !wanted.isForeground && !isBackground();
}

/** A mount point, and the directory that stores the mount's record and local changes. */
export type Place = { readonly directory: string; readonly stateDirectory: MountFolder };

export type Begin = Extract<MountWanted, { kind: "begin" }>;

/** The state of a running mount. */
export type Shown = {
  readonly command: MountCommand;
  /** Fallback servers of the same cluster, which the user did not specify. */
  readonly others: readonly string[];
  /** The mount command with the fallback servers added to its hosts. */
  readonly uploadCommand: MountCommand;
  readonly wanted: Begin;
  readonly context: Run;
  readonly location: Place;
  readonly versions: Versions;
};

/** Resolves a mount point and finds its state directory. Returns an exit status on failure. */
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
  if (folder !== null) return { directory, stateDirectory: folder };
  const advice = "set HOME or XDG_STATE_HOME to an absolute path";
  return voice.fail(
    "local_disk",
    `${quoted(written)}: there is no directory in which to store the mount's state: ${advice}`,
    SYSEXIT.local,
  );
}

/** Returns true if the mount process accepts a connection on its control socket. */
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

/** Makes the file paths in the options absolute, because the mount process changes its working directory. */
export function located(command: MountCommand): MountCommand {
  const { cluster, identityFiles, trustedKeys } = command;
  return {
    ...command,
    cluster: cluster === null || cluster.startsWith("SHA256:") ? cluster : resolve(cluster),
    identityFiles: identityFiles.map((file) => resolve(file)),
    trustedKeys: trustedKeys === null ? null : resolve(trustedKeys),
  };
}

/** Builds the mount record, which stores the options that a later command needs to upload the mount's changes. */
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

/** Adds fallback servers to the command's hosts, for use when the hosts that the user specified do not respond. */
export function withOthers(command: MountCommand, others: readonly string[]): MountCommand {
  const clusters = command.clusters.map(({ name, entryPoints }) => ({
    name,
    entryPoints: [...new Set([...entryPoints, ...others])],
  }));
  return { ...command, clusters };
}

/**
 * Restores the options saved in the mount record. Key and trust options on the current command line take precedence.
 */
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
