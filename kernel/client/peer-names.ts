/**
 * Qualifies the peer names that a server reports with a port.
 *
 * A server reports only the peers that listen on the same port as itself, so we append that port rather than the
 * default one, on which a different cluster may be running. A 0.6.12 server assumes its own port for every peer, so its
 * names never include one.
 */
import type { Brand } from "../core/base/brand.ts";
import type { Effect } from "../boundary/effect.ts";
import { type Address, hostOf, type OpId } from "../core/model/ids.ts";

/**
 * A reported peer name as `NAME:PORT`, where NAME may itself contain colons. A different port means a different server.
 */
export type ReportedPeerName = Brand<string, "ReportedPeerName">;

/**
 * Appends the sender's port to a peer name that it has reported.
 *
 * @param port the sender's listening port, if it reported one. Behind a tunnel it differs from the port that we
 *   dialled.
 */
export function qualifyPeerName(sender: Address, name: string, port?: number): ReportedPeerName {
  return (name + (port === undefined ? sender.slice(hostOf(sender).length) : `:${port}`)) as ReportedPeerName;
}

/** Returns the peer name as the server reported it, without the appended port. */
export function unqualifiedPeerName(peerName: ReportedPeerName): string {
  return peerName.slice(0, peerName.lastIndexOf(":"));
}

export function resolvePeerName(op: OpId, peerName: ReportedPeerName): Effect {
  const name = unqualifiedPeerName(peerName);
  return { kind: "resolve", op, name, port: Number(peerName.slice(name.length + 1)) };
}
