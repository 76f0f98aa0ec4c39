/**
 * Diagnoses clock skew when a server rejects a signature as dated in the future. Of the client's clock and that
 * server's, the one that more of the other servers agree with is taken to be correct.
 */
import type { Address } from "../../../core/model/ids.ts";
import type { SurveyedServer } from "../../survey/survey.ts";
import type { UploadTransfer, UploaderState } from "../state.ts";
import { emitTransferReport } from "../effects.ts";
import { addressesWhere, isRejectedAt, type ServerRecord } from "../server-records.ts";

export const TIMESTAMP_IN_FUTURE = "timestamp_in_future";
/** Two clocks agree if they differ by at most this much. */
const CLOCK_TOLERANCE_MS = 60_000;

/**
 * Reports how far our clock differs from that of each server that rejected the signature, and which clock is probably
 * wrong. This is reported once per transfer.
 */
export function reportClockSkew(
  state: UploaderState,
  transfer: UploadTransfer,
  machines: readonly SurveyedServer[],
): void {
  if (transfer.clocks !== "wanted") return;
  transfer.clocks = "told";
  const refusing = addressesWhere(transfer, hasRefusedAsFuture);
  for (const server of machines) {
    const { aheadMs, addresses, address, hostname } = server;
    const hasRefused = addresses.some((each) => refusing.includes(each));
    if (!hasRefused || aheadMs === null || clocksAgree(aheadMs, 0)) continue;
    const others = machines.flatMap((each) =>
      each === server || each.aheadMs === null ? [] : [each.aheadMs],
    );
    const agreeing = {
      client: others.filter((each) => clocksAgree(each, 0)).length,
      server: others.filter((each) => clocksAgree(each, aheadMs)).length,
    };
    const wrong =
      agreeing.client === agreeing.server ? null : agreeing.client > agreeing.server ? "server" : "client";
    const host = addresses.find((each) => isRejectedAt(transfer, each)) ?? address;
    const clocks = {
      aheadMs,
      wall: state.now.wall,
      wrong,
      agreeing: Math.max(agreeing.client, agreeing.server),
    } as const;
    emitTransferReport(state, transfer, { type: "clocks", host, hostname, ...clocks });
  }
}

/** Returns true if every server that rejected the signature as dated in the future has reported its time. */
export function areRefusingClocksKnown(
  transfer: UploadTransfer,
  machines: readonly SurveyedServer[],
): boolean {
  const isKnown = (address: Address): boolean =>
    machines.some(({ addresses, aheadMs }) => aheadMs !== null && addresses.includes(address));
  return addressesWhere(transfer, hasRefusedAsFuture).every(isKnown);
}

function hasRefusedAsFuture({ rejection }: ServerRecord): boolean {
  return rejection?.reason === TIMESTAMP_IN_FUTURE;
}

function clocksAgree(a: number, b: number): boolean {
  return Math.abs(a - b) <= CLOCK_TOLERANCE_MS;
}
