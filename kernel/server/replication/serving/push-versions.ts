/**
 * Pushes versions to watching clients. A connection has a set of watched paths, and one `Watch` request that is held until one
 * of them changes or a heartbeat is due.
 *
 * Nothing is sent without a request, and no version is queued: a change only marks its path. A slow client therefore costs one
 * response, and skips to the newest version. Reports are built and authorised when they are sent.
 *
 * Domain events mark a path at once. Each heartbeat marks them all, which covers changes of keys, directories and peers, and
 * the end of a verification. Until then, an unverified tree has no version and counts as stuck, so the watcher adds other servers.
 */
import { directoryFor } from "../../../boundary/config.ts";
import { type ConnId, keyOf, levelOf, type VPath } from "../../../core/model/ids.ts";
import { isIsolated } from "../../../core/model/isolation.ts";
import type { Request } from "../../../core/wire/messages/message-types.ts";
import {
  type PathReport,
  WATCH_BATCH_MAX,
  WATCH_PEERS_MAX,
} from "../../../core/wire/messages/watch-types.ts";
import { lastSeenAtAddress, peersServing } from "../../../gossip/peer-table.ts";
import { connSupports, proofOf } from "../../../rpc/connections.ts";
import { mayRead } from "../../cluster/auth/read-authorisation.ts";
import { addressesOfServers } from "../../cluster/membership/roster.ts";
import { newerRejectedVersionAt } from "../../monitoring/outdated-paths.ts";
import { reportRefusedWatch } from "../../monitoring/problems/refused-connections.ts";
import { versionAnnotationsOf } from "../../records/version-records.ts";
import type { NodeState } from "../../state/node-state.ts";
import type { WatchSession } from "../../state/releases/watchers.ts";
import type { Requester } from "../../state/replication/serving.ts";
import { sendErrorResponse, sendResponse } from "./send-response.ts";
import { isUnverifiedAt, servedVersionAt } from "../../state/path-state.ts";

/** The first gossip round after this time sends a heartbeat. */
const HEARTBEAT_MS = 1_500;
/** The memory for the watched paths of one connection: about 4,000 short paths. */
export const SESSION_BYTES_MAX = 4 * 1024 * 1024;
/** The same for all connections together. */
export const WATCHED_BYTES_MAX = 64 * 1024 * 1024;
export const PATH_OVERHEAD_BYTES = 1_024;

export function handleWatchRequest(
  node: NodeState,
  requester: Requester,
  { add, remove }: Extract<Request, { type: "Watch" }>,
): void {
  const [{ watchers }, { conn }] = [node, requester];
  if (!connSupports(node.connections, conn, "watch"))
    return sendErrorResponse(node, requester, "unknown_message");
  if (!watchers.sessions.has(conn) && watchers.sessions.size >= node.config.limits.watchersMax) {
    reportRefusedWatch(node, conn, "watchers");
    return sendErrorResponse(node, requester, "too_many_watches");
  }
  const session = watchers.sessions.get(conn) ?? openSession(node, conn);
  respond(node, conn, session, new Map());
  const before = session.bytes;
  for (const path of remove) {
    if (session.reported.delete(path)) session.bytes -= PATH_OVERHEAD_BYTES + path.length;
    session.suspects.delete(path);
  }
  for (const path of add) {
    if (!session.reported.has(path)) session.bytes += PATH_OVERHEAD_BYTES + path.length;
    session.reported.set(path, "");
  }
  watchers.bytes += session.bytes - before;
  if (session.bytes > SESSION_BYTES_MAX || watchers.bytes > WATCHED_BYTES_MAX) {
    if (session.bytes <= SESSION_BYTES_MAX) reportRefusedWatch(node, conn, "paths");
    closeWatchSession(node, conn);
    return sendErrorResponse(node, requester, "too_many_watches");
  }
  session.held = requester.request;
  flush(node, conn, session, add);
}

function openSession(node: NodeState, conn: ConnId): WatchSession {
  const heartbeatAt = node.now.mono + HEARTBEAT_MS;
  const session: WatchSession = {
    reported: new Map(),
    suspects: new Set(),
    held: null,
    heartbeatAt,
    bytes: 0,
  };
  if (node.watchers.sessions.size === 0) updateIsolation(node);
  node.watchers.sessions.set(conn, session);
  return session;
}

export function closeWatchSession({ watchers }: NodeState, conn: ConnId): void {
  watchers.bytes -= watchers.sessions.get(conn)?.bytes ?? 0;
  watchers.sessions.delete(conn);
}

/** Notifies the watchers of a path. Call it after the catalog has changed. */
export function pushVersion(node: NodeState, path: VPath): void {
  if (node.runtime.phase !== "running") return;
  for (const [conn, session] of node.watchers.sessions) {
    if (!session.reported.has(path)) continue;
    session.suspects.add(path);
    flush(node, conn, session);
  }
}

/** Called once per gossip round. */
export function sendWatchHeartbeats(node: NodeState): void {
  if (node.watchers.sessions.size > 0) updateIsolation(node);
  for (const [conn, session] of node.watchers.sessions) flush(node, conn, session);
}

function updateIsolation(node: NodeState): void {
  const silencesMs = Array.from(addressesOfServers(node), (entry) =>
    // Gossip alone delivers no version.
    entry.probes?.of === "tcp" && entry.probes.failures > 0
      ? Infinity
      : node.now.mono - (lastSeenAtAddress(node.gossip.view, entry) ?? node.runtime.startedAt),
  );
  node.watchers.isIsolated = node.problems.list.has("network") || isIsolated(silencesMs, node.config.limits);
}

/** Responds to the held request if there is something to report. The `added` paths go first, so that they all fit. */
function flush(node: NodeState, conn: ConnId, session: WatchSession, added: readonly VPath[] = []): void {
  if (session.held === null) return;
  const { reported, suspects } = session;
  const isHeartbeat = node.now.mono >= session.heartbeatAt;
  if (isHeartbeat) {
    session.heartbeatAt = node.now.mono + HEARTBEAT_MS;
    for (const path of reported.keys()) suspects.add(path);
  }
  const reports = new Map<VPath, PathReport>();
  const directories = new Map<string, DirectoryReport>();
  for (const path of [...added, ...suspects]) {
    if (reports.size === WATCH_BATCH_MAX) break;
    suspects.delete(path);
    const key = `${levelOf(path)} ${keyOf(path)}`;
    const directory = directories.get(key) ?? directoryReportOf(node, conn, path);
    directories.set(key, directory);
    const { report } = directory;
    const held = report.kind === "served" ? servedVersionAt(node, path) : null;
    // Each retry clears the problem for a moment, but not its log entry. A stalled rollout may have cancelled the download
    // of a version that the peers already serve.
    const isStuck =
      report.kind === "served" &&
      (isUnverifiedAt(node, path) ||
        node.problems.log.logged.has(`download ${path}`) ||
        node.problems.list.has(`versions of ${path}`) ||
        newerRejectedVersionAt(node, path) !== null);
    const fingerprint = `${isStuck} ${held?.image} ${held?.timestamp} ${directory.fingerprint}`;
    if (reported.get(path) === fingerprint) continue;
    reported.set(path, fingerprint);
    const version = held && {
      image: held.image,
      signed: held.timestamp,
      annotations: versionAnnotationsOf(node, path, held) ?? {},
    };
    reports.set(
      path,
      report.kind === "served" ? { ...report, version, ...(isStuck && { isStuck }) } : report,
    );
  }
  if (isHeartbeat || reports.size > 0) respond(node, conn, session, reports);
}

/** The part of a report that the paths of a directory have in common. */
type DirectoryReport = { readonly report: PathReport; readonly fingerprint: string };

function directoryReportOf(node: NodeState, conn: ConnId, path: VPath): DirectoryReport {
  const directory = directoryFor(node.config, path);
  const isReadable = mayRead(node, proofOf(node.connections, conn), path);
  if (!isReadable || typeof directory === "string") {
    const kind = isReadable ? "not_configured" : "refused";
    return { report: { kind }, fingerprint: kind };
  }
  const { root } = directory;
  const peers = peersServing(node.gossip.view, path)
    .slice(0, WATCH_PEERS_MAX)
    .map(({ address }) => address);
  return { report: { kind: "served", version: null, root, peers }, fingerprint: `${root} ${peers.join()}` };
}

function respond(
  node: NodeState,
  conn: ConnId,
  session: WatchSession,
  paths: ReadonlyMap<VPath, PathReport>,
): void {
  if (session.held === null) return;
  const report = { isIsolated: node.watchers.isIsolated, paths };
  sendResponse(node, { conn, request: session.held, credit: 0 }, { type: "Watch", report });
  session.held = null;
}
