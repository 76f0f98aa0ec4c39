/** Sends a directory's epoch ahead of its versions, so that a server that has the data also knows the voters. */
import { type ConnId, hostOf, keyOf, type VPath } from "../../../core/model/ids.ts";
import { connSupports } from "../../../rpc/connections.ts";
import type { NodeState } from "../node-state.ts";
import type { Upload } from "./admission.ts";
import { peerAddressOf, sendNotification } from "../network-effects.ts";

/** Announces our epoch on a connection, once. Call it before offering a version at or below `path`. */
export function announceEpoch(node: NodeState, conn: ConnId, path: VPath): void {
  const { votes, connections } = node;
  const directory = votes.directories.get(keyOf(path));
  const epoch = directory?.stored?.epoch ?? null;
  if (directory === undefined || epoch === null) return;
  if (directory.announcedOn.has(conn) || !connSupports(connections, conn, "membership")) return;
  directory.announcedOn.add(conn);
  const isListed = peerAddressOf(node, conn) !== null;
  sendNotification(node, conn, { type: "Epoch", path: `/${directory.key}` as VPath, epoch, isListed });
}

/**
 * Makes the planner adopt the epoch that came with a validly signed version, if we have none. Returns true if the upload
 * must wait until it is durable. A disk error ends the wait, because replication must not depend on the votes.
 */
export function waitForEpoch({ votes }: NodeState, { sender, path }: Upload): boolean {
  const directory = votes.directories.get(keyOf(path));
  if (
    directory === undefined ||
    directory.hasDurableEpoch ||
    sender.kind !== "peer" ||
    sender.address === null
  )
    return false;
  const announcement = directory.announcements.get(hostOf(sender.address));
  if (announcement !== undefined) {
    announcement.hasVersion = true;
    votes.isDirty = true;
  }
  return (
    directory.diskError === null && (announcement !== undefined || (directory.stored?.epoch ?? null) !== null)
  );
}
