/**
 * What the two sides of a connection may see of a closed cluster. Servers of the cluster may see everything. A user may read a
 * directory with a key of its `download-keys`, where these are enforced, and otherwise with a key that may upload there.
 *
 * In the modes `open` and `mixed` everything is allowed.
 */
import { directoryAt, type DirectoryConfig } from "../config.ts";
import { type ConnId, parseVPath, type VPath } from "../ids.ts";
import type { NodeState } from "../node/state.ts";
import { narrowedTarget } from "./narrowed.ts";
import { HISTORY, percentDecode } from "../page.ts";
import { CONFIRMATION } from "../relay.ts";
import { proofOf } from "../rpc/links.ts";
import type { Proof } from "../security.ts";
import type { PublicKey } from "../signature/public-key.ts";

/** A server of the cluster, or anything else where the cluster is not closed. */
export function seesAll({ config: { security } }: NodeState, proof: Proof | null): boolean {
  return security.mode !== "closed" || (proof?.by === "cluster" && security.keys.includes(proof.key));
}

/** Whether a client or server may have a connection at all. */
export function mayOpen(node: NodeState, proof: Proof | null): boolean {
  return seesAll(node, proof) || directoriesOf(node).some((each) => isOneOf(proof, usersOf(node, each)));
}

/** @param path  an image, a base directory or a directory of the configuration */
export function mayRead(node: NodeState, proof: Proof | null, path: VPath): boolean {
  return seesAll(node, proof) || isAmong(node, proof, path, readersOf);
}

/** Whether its user may upload there: then the upload gets its answer and its reports, also where the user may not read. */
export function mayUploadTo(node: NodeState, proof: Proof | null, path: VPath): boolean {
  return seesAll(node, proof) || isAmong(node, proof, path, uploadersOf);
}

/** Whether the other side of a connection may hear the name of a path. Any user can name an image that lies there. */
export function mayHearOf(node: NodeState, conn: ConnId, path: VPath): boolean {
  const proof = proofOf(node.links, conn);
  return mayUploadTo(node, proof, path) || mayRead(node, proof, path);
}

/**
 * The target whose page is the answer to this one; null where there is none. A page of one directory is for its readers. A page of
 * all directories becomes one of those that the user may read.
 *
 * @param elsewhere  keys of the directories that other servers let this user read; for its own ones this server decides
 */
export function pageFor(
  node: NodeState,
  proof: Proof | null,
  target: string,
  elsewhere: readonly string[] = [],
): string | null {
  if (seesAll(node, proof)) return target;
  const directories = directoriesOf(node);
  const readable = readableBy(node, proof);
  if (WITHOUT_NAMES.includes(target)) return mayOpen(node, proof) ? target : null;
  if (OF_OPERATOR.includes(target) && readable.length > 0 && readable.length === directories.length)
    return target;
  const ofPath = PAGES_OF_PATHS.find((each) => target.startsWith(each));
  if (ofPath === undefined) {
    const foreign = elsewhere.filter((each) => !directories.some(({ key }) => key === each));
    return narrowedTarget(target, [...readable, ...foreign]);
  }
  const named = target.slice(ofPath.length - 1).replace(/\/$/, "");
  // The page takes the path in either form.
  const paths = [named, percentDecode(named)].flatMap((text) => parseVPath(text) ?? []);
  return paths.length > 0 && paths.every((path) => mayRead(node, proof, path)) ? target : null;
}
const PAGES_OF_PATHS = ["/list-dir/", HISTORY, CONFIRMATION];
const WITHOUT_NAMES = ["/", "/peers/", "/livez", "/readyz"];
/** Whole for a user that may read all directories of this server: they name no others. */
const OF_OPERATOR = ["/status/", "/metrics"];

/** Keys of the directories of this server that a proof may read. */
export function readableBy(node: NodeState, proof: Proof | null): readonly string[] {
  return directoriesOf(node)
    .filter((each) => seesAll(node, proof) || isOneOf(proof, readersOf(node, each)))
    .map(({ key }) => key);
}

/** With those that a reload is about to serve. */
function directoriesOf({ directories, config }: NodeState): readonly DirectoryConfig[] {
  return directories.wanted ?? config.directories;
}

/** A directory that is not configured here has nothing to read: any user may hear which servers have it. */
function isAmong(
  node: NodeState,
  proof: Proof | null,
  path: VPath,
  keysOf: (node: NodeState, directory: DirectoryConfig) => readonly PublicKey[],
): boolean {
  const directory = directoryAt(node.config, path);
  return directory === undefined ? mayOpen(node, proof) : isOneOf(proof, keysOf(node, directory));
}

function isOneOf(proof: Proof | null, keys: readonly PublicKey[]): boolean {
  return proof?.by === "user" && proof.keys.some((key) => keys.includes(key));
}

function usersOf(node: NodeState, directory: DirectoryConfig): readonly PublicKey[] {
  return [...uploadersOf(node, directory), ...readersOf(node, directory)];
}

function uploadersOf(node: NodeState, { uploadKeys }: DirectoryConfig): readonly PublicKey[] {
  return [...mastersOf(node), ...keysNow(node, uploadKeys)];
}

function mastersOf(node: NodeState): readonly PublicKey[] {
  return [...node.trust.keys.master, ...keysNow(node, [MASTER])];
}
const MASTER = null; // the name that keys with a date have which count for all directories

function readersOf(node: NodeState, directory: DirectoryConfig): readonly PublicKey[] {
  const { key, downloadKeys = [] } = directory;
  const isEnforced = node.config.settings.enforceDownloadKeys.includes(key);
  return isEnforced ? keysNow(node, downloadKeys) : uploadersOf(node, directory);
}

/** Without those that have ended or are retired. */
function keysNow(
  { trust: { keys }, life }: NodeState,
  names: readonly (string | null)[],
): readonly PublicKey[] {
  const lasting = names.flatMap((name) => (name === MASTER ? undefined : keys.named.get(name)) ?? []);
  const ending = keys.ending.filter(
    ({ name, uploads, until }) => uploads && life.clock.wall <= until && names.includes(name),
  );
  return [...lasting, ...ending.map(({ key }) => key)];
}
