/**
 * Helpers shared by all `ciruela mount` subcommands: loading keys, locating a mount's state directory, and saving and
 * restoring its options.
 */
import { resolve } from "node:path";
import type { SigningKey } from "../../crypto/ssh-keys/private-keys.ts";
import { connectToMount } from "../../mount/lifecycle/control-socket.ts";
import {
  stateDirectoryOf,
  type MountStateDirectory,
  type MountRecord,
  canonicalMountPoint,
} from "../../mount/lifecycle/state-directory.ts";
import { proxyWithoutCredentials } from "../../net/proxy/proxy-url.ts";
import { errnoOf, isDiskFull } from "../../process/io/os-error.ts";
import { failWithReason } from "../output/failures.ts";
import { SYSEXIT } from "../session/exit-status.ts";
import type { CommandContext } from "../command.ts";
import { setUpReadAccess, loadSigningKeys } from "../session/load-credentials.ts";
import { quoted } from "../../client/report/text-formatting.ts";
import type { Reporter } from "../../client/report/reporter.ts";
import type { MountCommand, MountRequest } from "./options.ts";
import type { MountVersionSource } from "./open-and-rebase.ts";
import type { JsonFields } from "../../client/report/json-schema.ts";

/**
 * The signing keys are loaded once and cached, because there may be no terminal for a passphrase prompt at unmount
 * time.
 */
let cachedKeys: ReturnType<typeof loadSigningKeys> | null = null;

/**
 * Loads the keys that sign changes and sets up access to closed clusters. Returns the keys, or an exit status on
 * failure.
 */
export async function loadMountKeys(
  command: MountCommand,
  context: CommandContext,
): Promise<readonly SigningKey[] | number> {
  const { keys, problems } = await (cachedKeys ??= loadSigningKeys(command, context.reporter));
  if (problems.length > 0) return context.reporter.fail("keys", problems.join("; "), SYSEXIT.config);
  return (await setUpReadAccess(command, context, keys)) ?? keys;
}

/** A mount point, and the directory that stores the mount's record and local changes. */
export type MountLocation = { readonly directory: string; readonly stateDirectory: MountStateDirectory };

export type StartMountRequest = Extract<MountRequest, { kind: "begin" }>;

/** The state of a running mount. */
export type ActiveMount = {
  readonly command: MountCommand;
  /** Other servers of the same cluster, used as fallbacks when the hosts on the command line do not respond. */
  readonly others: readonly string[];
  /** The mount command with the fallback servers added to its hosts. */
  readonly uploadCommand: MountCommand;
  readonly wanted: StartMountRequest;
  readonly context: CommandContext;
  readonly location: MountLocation;
  readonly versions: MountVersionSource;
};

/** Resolves a mount point and finds its state directory. Returns an exit status on failure. */
export function locateMount(mountPoint: string, reporter: Reporter): MountLocation | number {
  let directory: string;
  try {
    directory = canonicalMountPoint(mountPoint);
  } catch (error) {
    if (errnoOf(error) !== "ENOENT") throw error;
    const remedy = "the working directory was removed: change to another directory, or use an absolute path";
    return failWithReason(reporter, "destination", `${quoted(mountPoint)}: ${remedy}`);
  }
  const stateDirectory = stateDirectoryOf(directory);
  if (stateDirectory !== null) return { directory, stateDirectory };
  const advice = "set HOME or XDG_STATE_HOME to an absolute path";
  return failWithReason(
    reporter,
    "local_disk",
    `${quoted(mountPoint)}: there is no directory in which to store the mount's state: ${advice}`,
  );
}

/** Returns true if the mount process accepts a connection on its control socket. */
export async function isMounted({ path }: MountStateDirectory): Promise<boolean> {
  const control = await connectToMount(path);
  control?.close();
  return control !== null;
}

export function mountToJson(
  record: Pick<MountRecord, "directory" | "path" | "image" | "signedMs" | "isWritable">,
  { path: folder }: MountStateDirectory,
  mounted: boolean,
  changed: boolean,
): JsonFields<"mount"> {
  const { directory, path, image, signedMs, isWritable: writable } = record;
  const signed = signedMs === null ? null : new Date(signedMs).toISOString();
  return { directory, path, image, signed, writable, mounted, changed, folder };
}

export function failNotMounted(reporter: Reporter, mountPoint: string): number {
  return failWithReason(reporter, "not_mounted", `${quoted(mountPoint)} is not mounted, and has no changes`);
}

export function failStateDirectoryWrite(
  reporter: Reporter,
  { path }: MountStateDirectory,
  error: unknown,
): number {
  const errno = errnoOf(error);
  const remedy = `${isDiskFull(error) ? "free some disk space" : "check the disk"}, or set XDG_STATE_HOME to another directory`;
  return failWithReason(reporter, "local_disk", `${quoted(path)} cannot be written (${errno}): ${remedy}`);
}

/** Makes the file paths in the options absolute, because the mount process changes its working directory. */
export function withAbsolutePaths(command: MountCommand): MountCommand {
  const { cluster, identityFiles, trustedKeys } = command;
  return {
    ...command,
    cluster: cluster === null || cluster.startsWith("SHA256:") ? cluster : resolve(cluster),
    identityFiles: identityFiles.map((file) => resolve(file)),
    trustedKeys: trustedKeys === null ? null : resolve(trustedKeys),
  };
}

/** Builds the mount record, which stores the options that a later command needs to upload the mount's changes. */
export function createMountRecord(
  {
    clusters,
    port,
    redo,
    cluster,
    identityFiles,
    identityVariables,
    trustedKeys,
    proxy,
    record,
  }: MountCommand,
  { isCommitOnly, cacheBytes }: Pick<MountRecord, "isCommitOnly" | "cacheBytes">,
  others: readonly string[],
  own: Pick<MountRecord, "directory" | "path" | "isWritable" | "image" | "signedMs" | "unproved">,
): MountRecord {
  const entryPoints = clusters[0]?.entryPoints ?? [];
  const connection = { entryPoints, others, port, redo, proxy: proxyWithoutCredentials(proxy) };
  const keys = { cluster, identityFiles, identityVariables, trustedKeys };
  return {
    format: 1,
    ...own,
    isCommitOnly,
    cacheBytes,
    ...connection,
    ...keys,
    environment: record?.environment,
    pid: process.pid,
  };
}

/** Adds fallback servers to the command's hosts, for use when the hosts that the user specified do not respond. */
export function withFallbackServers(command: MountCommand, others: readonly string[]): MountCommand {
  const clusters = command.clusters.map(({ name, entryPoints }) => ({
    name,
    entryPoints: [...new Set([...entryPoints, ...others])],
  }));
  return { ...command, clusters };
}

/**
 * Restores the options saved in the mount record. Key and trust options on the current command line take precedence.
 */
export function withSavedOptions(command: MountCommand, record: MountRecord): MountCommand {
  const { identityFiles, identityVariables } = command;
  const hasKeyOptions = identityFiles.length + identityVariables.length > 0;
  const { entryPoints, others = [], redo = 0, environment } = record;
  const clusters = [{ name: entryPoints.join(), entryPoints }];
  return {
    ...withFallbackServers({ ...command, clusters }, others),
    redo: Math.max(command.redo, redo),
    port: record.port,
    proxy: command.proxy ?? (process.env["CIRUELA_PROXY"] || record.proxy),
    cluster: command.cluster ?? record.cluster,
    trustedKeys: command.trustedKeys ?? record.trustedKeys,
    ...(environment !== undefined && { record: { environment, ...command.record } }),
    ...(hasKeyOptions
      ? {}
      : { identityFiles: record.identityFiles, identityVariables: record.identityVariables }),
  };
}
