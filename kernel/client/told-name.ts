/**
 * Qualifies the peer names that a server reports with a port.
 *
 * A server reports only the peers that listen on the same port as itself, so we append that port rather than the
 * default one, on which a different cluster may be running. A 0.6.12 server assumes its own port for every peer, so its
 * names never include one.
 */
import type { Brand } from "../brand.ts";
import type { Effect } from "../effect.ts";
import { type Address, hostOf, type OpId } from "../ids.ts";

/**
 * A reported peer name as `NAME:PORT`, where NAME may itself contain colons. A different port means a different server.
 */
export type ToldName = Brand<string, "ToldName">;

/**
 * Appends the sender's port to a peer name that it has reported.
 *
 * @param port the sender's listening port, if it reported one. Behind a tunnel it differs from the port that we
 *   dialled.
 */
export function toldBy(teller: Address, name: string, port?: number): ToldName {
  return (name + (port === undefined ? teller.slice(hostOf(teller).length) : `:${port}`)) as ToldName;
}

/** Returns the peer name as the server reported it, without the appended port. */
export function plainName(told: ToldName): string {
  return told.slice(0, told.lastIndexOf(":"));
}

export function resolveTold(op: OpId, told: ToldName): Effect {
  const name = plainName(told);
  return { kind: "resolve", op, name, port: Number(told.slice(name.length + 1)) };
}
