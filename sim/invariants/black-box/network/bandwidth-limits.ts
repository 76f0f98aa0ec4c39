/**
 * Checks bandwidth limits: within any second, a server transfers no more block and index data than its limit, plus a
 * burst allowance and one message.
 */
import { SECOND } from "../../../world/hosts/timeline.ts";
import { DELTA_MESSAGE_TYPES } from "./delta-responses.ts";
import { type DecodedFrame, cborFieldOf, readFrame } from "./frame-decoder.ts";
import type { Checker } from "../checker.ts";
import { Violation } from "../violation.ts";

/** Bandwidth limits in bytes per second. Null means unlimited. */
export type BandwidthLimits = { readonly uploadRate: number | null; readonly downloadRate: number | null };

export type BandwidthChecker = Checker<"onStart" | "onStep">;

type Transfer = { readonly time: number; readonly bytes: number };
type HostTransfers = {
  readonly sent: Transfer[];
  readonly received: Transfer[];
  /** Send time of each request, by connection and request ID. */
  readonly requestTimes: Map<string, number>;
};

/** Burst allowance as a fraction of the per-second limit. It includes a margin for fast clocks. */
const BURST_FRACTION = 0.45;
/**
 * A response that takes longer than this does not count towards the bandwidth limit, because the server has stopped
 * waiting for it.
 */
const LATE_RESPONSE_MICROS = 3 * SECOND;
const BULK_MESSAGE_TYPES: readonly string[] = [
  "GetIndex",
  "GetIndexAt",
  "GetBlock",
  "GetBlocks",
  ...DELTA_MESSAGE_TYPES,
];

export function createBandwidthChecker(
  ratesOf: (host: string) => BandwidthLimits | undefined,
): BandwidthChecker {
  const all = new Map<string, HostTransfers>();

  function transfersOf(host: string): HostTransfers {
    const transfers = all.get(host) ?? { sent: [], received: [], requestTimes: new Map() };
    all.set(host, transfers);
    return transfers;
  }

  function checkRate(
    host: string,
    direction: string,
    window: Transfer[],
    rate: number,
    next: Transfer,
  ): void {
    window.push(next);
    while (next.time - (window[0]?.time ?? next.time) >= SECOND) window.shift();
    const sum = window.reduce((bytes, each) => bytes + each.bytes, 0);
    const longest = Math.max(...window.map(({ bytes }) => bytes));
    if (sum - longest <= rate * (1 + BURST_FRACTION)) return;
    throw new Violation(
      "too_fast",
      `${host} ${direction} ${sum} bytes in one second, but its limit is ${rate}`,
    );
  }

  return {
    onStart: (host) => void all.delete(host),
    onStep({ host, event, effects, time, isHostile }) {
      const rates = isHostile ? undefined : ratesOf(host);
      if (rates === undefined || (rates.uploadRate === null && rates.downloadRate === null)) return;
      const { uploadRate, downloadRate } = rates;
      const { sent, received, requestTimes } = transfersOf(host);
      if (event.kind === "frame" && downloadRate !== null) {
        const frame = readFrame(event.bytes);
        const since = frame?.kind === "response" ? requestTimes.get(`${event.conn} ${frame.id}`) : undefined;
        if (
          frame !== null &&
          since !== undefined &&
          time - since < LATE_RESPONSE_MICROS &&
          (frame.type.startsWith("GetBlock") || DELTA_MESSAGE_TYPES.includes(frame.type))
        )
          checkRate(host, "receives", received, downloadRate, { time, bytes: bytesIn(frame) });
      }
      for (const effect of effects) {
        const frame = effect.kind === "send_frame" ? readFrame(effect.bytes) : null;
        if (effect.kind !== "send_frame" || frame === null) continue;
        if (frame.kind === "request") requestTimes.set(`${effect.conn} ${frame.id}`, time);
        if (frame.kind === "response" && uploadRate !== null && BULK_MESSAGE_TYPES.includes(frame.type))
          checkRate(host, "sends", sent, uploadRate, { time, bytes: bytesIn(frame) });
      }
    },
  };
}

function bytesIn({ body }: DecodedFrame): number {
  const data = cborFieldOf(body, "data");
  return data instanceof Uint8Array ? data.length : 0;
}
