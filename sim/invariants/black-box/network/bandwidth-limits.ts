/**
 * Checks bandwidth limits: within any second, a server transfers no more block and index data than its limit, plus a
 * burst allowance and one message.
 */
import type { ServerSettings } from "../../../../kernel/boundary/config.ts";
import { SECOND } from "../../../world/hosts/timeline.ts";
import { DELTA_MESSAGE_TYPES } from "./delta-responses.ts";
import { type DecodedFrame, cborFieldOf } from "../../frame-decoder.ts";
import type { Checker } from "../checker.ts";
import { Violation } from "../../violation.ts";
import { getOrCreate } from "../../tables.ts";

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
  settingsOf: (host: string) => ServerSettings | undefined,
): Checker<"onStart" | "onStep"> {
  const all = new Map<string, HostTransfers>();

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
    onStep({ host, received: frame, sent: frames, time, isHostile }) {
      const { uploadRate = null, downloadRate = null } = settingsOf(host) ?? {};
      if (isHostile || (uploadRate === null && downloadRate === null)) return;
      const { sent, received, requestTimes } = getOrCreate(all, host, () => ({
        sent: [],
        received: [],
        requestTimes: new Map(),
      }));
      if (frame?.kind === "response" && downloadRate !== null) {
        const isLate =
          time - (requestTimes.get(`${frame.conn} ${frame.id}`) ?? -Infinity) >= LATE_RESPONSE_MICROS;
        if (!isLate && (frame.type.startsWith("GetBlock") || DELTA_MESSAGE_TYPES.includes(frame.type)))
          checkRate(host, "receives", received, downloadRate, { time, bytes: bytesIn(frame) });
      }
      for (const each of frames) {
        if (each.kind === "request") requestTimes.set(`${each.conn} ${each.id}`, time);
        if (each.kind === "response" && uploadRate !== null && BULK_MESSAGE_TYPES.includes(each.type))
          checkRate(host, "sends", sent, uploadRate, { time, bytes: bytesIn(each) });
      }
    },
  };
}

function bytesIn({ body }: DecodedFrame): number {
  const data = cborFieldOf(body, "data");
  return data instanceof Uint8Array ? data.length : 0;
}
