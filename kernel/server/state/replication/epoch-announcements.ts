/** Sends a directory's epoch ahead of its versions, so that a server that has the data also knows the voters. */
import { type ConnId, hostOf, keyOf, type VPath } from "../../../core/model/ids.ts";
import { isPeerHost } from "../../../gossip/peer-table.ts";
import { connSupports, sendRpcMessage } from "../../../rpc/connections.ts";
import type { NodeState } from "../node-state.ts";
import type { Upload } from "./admission.ts";

/** Announces our epoch on a connection, once. Call it before offering a version at or below `path`. */
export function announceEpoch(
  { votes, connections, gossip, effects }: NodeState,
  conn: ConnId,
  path: VPath,
): void {
  const directory = votes.directories.get(keyOf(path));
  const epoch = directory?.stored?.epoch ?? null;
  const address = connections.conns.get(conn)?.address;
  if (directory === undefined || epoch === null || address === undefined) return;
  if (directory.announcedOn.has(conn) || !connSupports(connections, conn, "membership")) return;
  directory.announcedOn.add(conn);
  const notification = {
    type: "Epoch",
    path: `/${directory.key}` as VPath,
    epoch,
    isListed: isPeerHost(gossip.view, address),
  } as const;
  sendRpcMessage(connections, conn, { kind: "notification", notification }, effects);
}

/**
 * Makes the planner adopt the epoch that came with a validly signed version, if we have none. Returns true if the upload
 * must wait until it is durable. A disk error ends the wait, because replication must not depend on the votes.
 */
export function waitForEpoch({ votes }: NodeState, { origin, path }: Upload): boolean {
  const directory = votes.directories.get(keyOf(path));
  if (
    directory === undefined ||
    directory.hasDurableEpoch ||
    origin.kind !== "peer" ||
    origin.address === null
  )
    return false;
  const announcement = directory.announcements.get(hostOf(origin.address));
  if (announcement !== undefined) {
    announcement.hasVersion = true;
    votes.isDirty = true;
  }
  return (
    directory.diskError === null && (announcement !== undefined || (directory.stored?.epoch ?? null) !== null)
  );
}
