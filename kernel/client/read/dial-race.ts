/**
 * Staggered dials, as in Happy Eyeballs: while the connection to the current server does not open, the reader also dials the next
 * ones, and uses the first that opens. A frozen host then costs no handshake timeout, and a slow link loses nothing.
 */
import type { ConnId } from "../../core/model/ids.ts";
import { connectionTo, handleConnClosed } from "../../rpc/connections.ts";
import type { ReaderState } from "./state.ts";

const STAGGER_MS = 500;

export function dialSpareServers({ conn, links, untried, spareDials, now, effects }: ReaderState): void {
  const current = conn === null ? undefined : links.conns.get(conn);
  if (current?.open !== false || now.mono - current.openedAt < STAGGER_MS * (spareDials.size + 1)) return;
  const address = untried.find((each) => !links.dialled.has(each) && !links.failures.has(each));
  const spare = address === undefined ? null : connectionTo(links, address, now.mono, effects);
  if (spare !== null) spareDials.add(spare);
}

/** Makes a connection that has opened the current one, and cancels the other dials. Their servers remain untried. */
export function endDialRace(state: ReaderState, winner: ConnId): void {
  const { conn: current, links, untried, spareDials } = state;
  if (winner !== current && !spareDials.has(winner)) return;
  for (const conn of current === null ? spareDials : spareDials.add(current)) {
    const address = links.conns.get(conn)?.address;
    if (address === undefined) continue;
    if (conn === winner) {
      if (conn !== current && untried.includes(address)) untried.splice(untried.indexOf(address), 1);
      continue;
    }
    if (conn === current) untried.push(address);
    state.effects.push({ kind: "close", conn });
    handleConnClosed(links, conn, state.now.mono);
    links.failures.delete(address);
  }
  spareDials.clear();
  state.conn = winner;
}
