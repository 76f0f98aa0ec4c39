/**
 * How a server knows another one. It names only those that have its own port, so the name leads to that port, whatever
 * the usual one is: there another cluster may listen on the same machines.
 *
 * A server of 0.6.12 gives its own port to every peer, so a name that it tells never has one.
 */
import type { Brand } from "../brand.ts";
import type { Effect } from "../effect.ts";
import { type Address, hostOf, type OpId } from "../ids.ts";

/** `NAME:PORT`, also where the name has a port or colons of its own: with another port it is another server. */
export type ToldName = Brand<string, "ToldName">;

/** @param port  the sender's listening port, if it reported one; behind a tunnel it differs from the port that was dialled */
export function toldBy(teller: Address, name: string, port?: number): ToldName {
  return (name + (port === undefined ? teller.slice(hostOf(teller).length) : `:${port}`)) as ToldName;
}

/** As the server has told it. */
export function plainName(told: ToldName): string {
  return told.slice(0, told.lastIndexOf(":"));
}

export function resolveTold(op: OpId, told: ToldName): Effect {
  const name = plainName(told);
  return { kind: "resolve", op, name, port: Number(told.slice(name.length + 1)) };
}
