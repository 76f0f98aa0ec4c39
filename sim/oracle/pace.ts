/**
 * Checks bandwidth limits: within any second, a server transfers no more block and index data than its limit, plus a
 * burst allowance and one message.
 */
import { SECOND } from "../world/timeline.ts";
import { type Frame, memberOf, readFrame } from "./frames.ts";
import type { Judge } from "./judge.ts";
import { Violation } from "./violation.ts";

/** Bandwidth limits in bytes per second. Null means unlimited. */
export type Rates = { readonly uploadRate: number | null; readonly downloadRate: number | null };

export type Paces = Judge<"started" | "stepped">;

type Moved = { readonly time: number; readonly bytes: number };
type Ways = {
  readonly sent: Moved[];
  readonly received: Moved[];
  /** Send time of each request, by connection and request ID. */
  readonly requestTimes: Map<string, number>;
};

/** Burst allowance as a fraction of the per-second limit. It includes a margin for fast clocks. */
const BURST = 0.45;
/** Responses later than this are not counted, because the server has stopped waiting for them. */
const LATE = 3 * SECOND;
const BULK: readonly string[] = ["GetIndex", "GetIndexAt", "GetBlock", "GetBlocks"];

export function createPaces(ratesOf: (host: string) => Rates | undefined): Paces {
  const all = new Map<string, Ways>();

  function waysOf(host: string): Ways {
    const ways = all.get(host) ?? { sent: [], received: [], requestTimes: new Map() };
    all.set(host, ways);
    return ways;
  }

  function judge(host: string, way: string, moved: Moved[], rate: number, next: Moved): void {
    moved.push(next);
    while (next.time - (moved[0]?.time ?? next.time) >= SECOND) moved.shift();
    const sum = moved.reduce((bytes, each) => bytes + each.bytes, 0);
    const longest = Math.max(...moved.map(({ bytes }) => bytes));
    if (sum - longest <= rate * (1 + BURST)) return;
    throw new Violation("too_fast", `${host} ${way} ${sum} bytes in one second, but its limit is ${rate}`);
  }

  return {
    started: (host) => void all.delete(host),
    stepped({ host, event, effects, time, isHostile }) {
      const rates = isHostile ? undefined : ratesOf(host);
      if (rates === undefined || (rates.uploadRate === null && rates.downloadRate === null)) return;
      const { uploadRate, downloadRate } = rates;
      const { sent, received, requestTimes: asked } = waysOf(host);
      if (event.kind === "frame" && downloadRate !== null) {
        const frame = readFrame(event.bytes);
        const since = frame?.kind === "response" ? asked.get(`${event.conn} ${frame.id}`) : undefined;
        if (frame !== null && since !== undefined && time - since < LATE && frame.type.startsWith("GetBlock"))
          judge(host, "receives", received, downloadRate, { time, bytes: bytesIn(frame) });
      }
      for (const effect of effects) {
        const frame = effect.kind === "send_frame" ? readFrame(effect.bytes) : null;
        if (effect.kind !== "send_frame" || frame === null) continue;
        if (frame.kind === "request") asked.set(`${effect.conn} ${frame.id}`, time);
        if (frame.kind === "response" && uploadRate !== null && BULK.includes(frame.type))
          judge(host, "sends", sent, uploadRate, { time, bytes: bytesIn(frame) });
      }
    },
  };
}

function bytesIn({ body }: Frame): number {
  const data = memberOf(body, "data");
  return data instanceof Uint8Array ? data.length : 0;
}
