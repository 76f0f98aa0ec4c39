/**
 * Diagnoses clock skew when a server rejects a signature as dated in the future. Of the client's clock and that
 * server's, the one that more of the other servers agree with is taken to be correct.
 */
import type { Effect } from "../../effect.ts";
import type { Address, Now } from "../../ids.ts";
import type { Surveyed } from "../survey.ts";
import { report, subjectOf, type Transfer } from "./state.ts";

export const FUTURE = "timestamp_in_future";
/** Two clocks agree if they differ by at most this much. */
const NEAR_MS = 60_000;

/** Reports the skew to each rejecting server, and which clock is probably wrong. This happens once per transfer. */
export function tellClocks(transfer: Transfer, machines: readonly Surveyed[], now: Now, out: Effect[]): void {
  const subject = subjectOf(transfer);
  if (transfer.clocks !== "wanted" || subject === null) return;
  transfer.clocks = "told";
  for (const server of machines) {
    const { aheadMs, addresses, address, hostname } = server;
    const hasRefused = addresses.some((each) => transfer.rejected.get(each)?.reason === FUTURE);
    if (!hasRefused || aheadMs === null || isNear(aheadMs, 0)) continue;
    const others = machines.flatMap((each) =>
      each === server || each.aheadMs === null ? [] : [each.aheadMs],
    );
    const agreeing = {
      client: others.filter((each) => isNear(each, 0)).length,
      server: others.filter((each) => isNear(each, aheadMs)).length,
    };
    const wrong =
      agreeing.client === agreeing.server ? null : agreeing.client > agreeing.server ? "server" : "client";
    const host = addresses.find((each) => transfer.rejected.has(each)) ?? address;
    const clocks = {
      aheadMs,
      wall: now.wall,
      wrong,
      agreeing: Math.max(agreeing.client, agreeing.server),
    } as const;
    report(out, { type: "clocks", host, hostname, ...clocks, ...subject });
  }
}

/** Returns true if every server that rejected the signature as dated in the future has reported its time. */
export function areRefusingClocksKnown({ rejected }: Transfer, machines: readonly Surveyed[]): boolean {
  const isKnown = (address: Address): boolean =>
    machines.some(({ addresses, aheadMs }) => aheadMs !== null && addresses.includes(address));
  return [...rejected].every(([address, { reason }]) => reason !== FUTURE || isKnown(address));
}

function isNear(a: number, b: number): boolean {
  return Math.abs(a - b) <= NEAR_MS;
}
