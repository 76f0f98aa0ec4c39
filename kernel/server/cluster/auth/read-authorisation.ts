/**
 * Access control for a closed cluster: decides what the other end of a connection may see.
 *
 * Servers of the cluster may see everything. A user may read a directory with one of its `download-keys` if it has any,
 * and otherwise with any key that may upload there. A key that may only upload still sees what a deployment needs: the
 * servers, and the live version's ID and record at a path that it names. In open and mixed mode, everything is allowed.
 */
import { directoryAt, type DirectoryConfig, restrictsReads } from "../../../boundary/config.ts";
import type { ConnId, VPath } from "../../../core/model/ids.ts";
import type { NodeState } from "../../state/node-state.ts";
import { restrictTarget } from "./page-filter.ts";
import {
  HISTORY_ROUTE,
  LOG_ROUTE,
  NEWEST_ROUTE,
  pathsNamedBy,
} from "../../../boundary/status/status-page-parser.ts";
import { DIAGNOSTICS_ROUTE } from "../../../boundary/status/diagnostics-page.ts";
import { CONFIRMATION_ROUTE } from "../../../boundary/status/relay.ts";
import { proofOf } from "../../../rpc/connections.ts";
import type { AuthProof } from "../../../boundary/security-mode.ts";
import type { PublicKey } from "../../../signatures/public-key.ts";

/** Returns true if access is unrestricted: the other end is a server of the cluster, or the cluster is not closed. */
export function hasFullAccess({ config: { security } }: NodeState, proof: AuthProof | null): boolean {
  return security.mode !== "closed" || (proof?.by === "cluster" && security.keys.includes(proof.key));
}

/** Returns true if a client or server with these credentials may connect at all. */
export function mayConnect(node: NodeState, proof: AuthProof | null): boolean {
  return (
    hasFullAccess(node, proof) || directoriesOf(node).some((each) => hasAnyKey(proof, usersOf(node, each)))
  );
}

/**
 * Returns true if these credentials may read the path.
 *
 * @param path an image, a base directory or a configured top-level directory
 */
export function mayRead(node: NodeState, proof: AuthProof | null, path: VPath): boolean {
  return hasFullAccess(node, proof) || isAuthorised(node, proof, path, readersOf);
}

/**
 * Returns true if the user may upload to the path. Such a user receives upload responses and receipts even without read
 * access.
 */
export function mayUploadTo(node: NodeState, proof: AuthProof | null, path: VPath): boolean {
  return hasFullAccess(node, proof) || isAuthorised(node, proof, path, uploadersOf);
}

/**
 * Returns true if a path may be revealed on this connection. Any user can name an image that is stored at that path.
 */
export function mayRevealPath(node: NodeState, conn: ConnId, path: VPath): boolean {
  const proof = proofOf(node.connections, conn);
  return mayUploadTo(node, proof, path) || mayRead(node, proof, path);
}

/**
 * Authorises a request for a status page. Returns the request target to serve, or null if access is denied. A page
 * about one directory requires read access to it. A page about all directories is restricted to those that the user may
 * read.
 *
 * @param remoteReadable the directories that other servers let this user read. Entries for our own directories are ignored.
 */
export function authorisePageRequest(
  node: NodeState,
  proof: AuthProof | null,
  target: string,
  remoteReadable: readonly string[] = [],
): string | null {
  if (hasFullAccess(node, proof)) return target;
  const directories = directoriesOf(node);
  const readable = readableDirectories(node, proof);
  const foreign = remoteReadable.filter((each) => !directories.some(({ key }) => key === each));
  if (PAGES_WITHOUT_PATHS.includes(target)) return mayConnect(node, proof) ? target : null;
  // These pages list no deployed path, so a user who may only deploy to a directory gets them too.
  if (DEPLOYER_PAGES.includes(target) || target.startsWith(`${NEWEST_ROUTE}?`)) {
    const usable = directories.filter((each) => hasAnyKey(proof, usersOf(node, each))).map(({ key }) => key);
    return restrictTarget(target, [...usable, ...foreign]);
  }
  // A confirmation needs to know which servers are down. The empty name matches no directory.
  if (target === "/status/" && readable.length === 0 && mayConnect(node, proof))
    return restrictTarget(target, [""]);
  if (OPERATOR_PAGES.includes(target) && readable.length > 0 && readable.length === directories.length)
    return target;
  const prefix = PER_PATH_PAGES.find((each) => target.startsWith(each));
  if (prefix === undefined) return restrictTarget(target, [...readable, ...foreign]);
  const paths = pathsNamedBy(target.slice(prefix.length - 1));
  const isAllowed = (path: VPath): boolean =>
    mayRead(node, proof, path) || (prefix === CONFIRMATION_ROUTE && mayUploadTo(node, proof, path));
  return paths.length > 0 && paths.every(isAllowed) ? target : null;
}
const DEPLOYER_PAGES = [DIAGNOSTICS_ROUTE, "/configs/", "/cluster/configs/"];
const PER_PATH_PAGES = ["/list-dir/", HISTORY_ROUTE, LOG_ROUTE, CONFIRMATION_ROUTE];
const PAGES_WITHOUT_PATHS = ["/", "/peers/", "/livez", "/readyz", "/caught-up"];
/**
 * Status pages that mention only this server's own directories. A user who may read all of those gets these pages
 * unfiltered.
 */
const OPERATOR_PAGES = ["/status/", "/metrics"];

/** Returns the names of this server's directories that the credentials may read. */
export function readableDirectories(node: NodeState, proof: AuthProof | null): readonly string[] {
  return directoriesOf(node)
    .filter((each) => hasFullAccess(node, proof) || hasAnyKey(proof, readersOf(node, each)))
    .map(({ key }) => key);
}

/** Returns the configured directories, including those that a reload in progress is about to add. */
function directoriesOf({ directories, config }: NodeState): readonly DirectoryConfig[] {
  return directories.wanted ?? config.directories;
}

/**
 * Checks credentials against a directory's keys. If the directory is not configured here there is nothing to read, so
 * any user passes and may learn which servers have it.
 */
function isAuthorised(
  node: NodeState,
  proof: AuthProof | null,
  path: VPath,
  keysOf: (node: NodeState, directory: DirectoryConfig) => readonly PublicKey[],
): boolean {
  const directory = directoryAt(node.config, path);
  return directory === undefined ? mayConnect(node, proof) : hasAnyKey(proof, keysOf(node, directory));
}

function hasAnyKey(proof: AuthProof | null, keys: readonly PublicKey[]): boolean {
  return proof?.by === "user" && proof.keys.some((key) => keys.includes(key));
}

function usersOf(node: NodeState, directory: DirectoryConfig): readonly PublicKey[] {
  return [...uploadersOf(node, directory), ...readersOf(node, directory)];
}

/** Returns the keys that may deploy to a directory now. */
export function uploadersOf(node: NodeState, { uploadKeys }: DirectoryConfig): readonly PublicKey[] {
  return [...masterKeysOf(node), ...validKeys(node, uploadKeys)];
}

function masterKeysOf(node: NodeState): readonly PublicKey[] {
  return [...node.auth.keys.master, ...validKeys(node, [MASTER])];
}
const MASTER = null; // the `name` of an expiring key that applies to all directories

function readersOf(node: NodeState, directory: DirectoryConfig): readonly PublicKey[] {
  return restrictsReads(node.config.settings, directory)
    ? validKeys(node, directory.downloadKeys ?? [])
    : uploadersOf(node, directory);
}

/** Returns the keys in the named key files, excluding those that have expired or been retired. */
function validKeys(
  { auth: { keys }, runtime }: NodeState,
  names: readonly (string | null)[],
): readonly PublicKey[] {
  const permanent = names.flatMap((name) => (name === MASTER ? undefined : keys.named.get(name)) ?? []);
  const expiring = keys.ending.filter(
    ({ name, uploads, until }) => uploads && runtime.clock.wall <= until && names.includes(name),
  );
  return [...permanent, ...expiring.map(({ key }) => key)];
}
