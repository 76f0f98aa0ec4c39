/**
 * Event dispatch for the invariants. An event goes to the handlers of one name. The first `Violation` ends the run, so the
 * order of the invariants determines which violation a seed reports.
 */
import type { ConnId } from "../../kernel/core/model/ids.ts";
import type { DiskRequest } from "../../kernel/storage/disk-requests.ts";
import type { Effect } from "../../kernel/boundary/effect.ts";
import type { Event } from "../../kernel/boundary/event.ts";
import type { TraceFields } from "../../kernel/boundary/log-events.ts";
import type { DiskResult } from "../../kernel/storage/disk-results.ts";
import { type DecodedFrame, readFrame } from "./frame-decoder.ts";

/** Returns a function that calls the named handler of every invariant that has one, in order and without `this`. */
export function combineHandlers<Handlers, Name extends keyof Handlers>(
  invariants: readonly Handlers[],
  name: Name,
): NonNullable<Handlers[Name]> {
  const handlers = invariants.flatMap((invariant) => invariant[name] ?? []) as ((
    ...args: unknown[]
  ) => void)[];
  return ((...args: unknown[]) => {
    for (const handler of handlers) handler(...args);
  }) as NonNullable<Handlers[Name]>;
}

/** A trace event. `path`, `image` and `reason` are copied from `fields`, and are empty if it does not have them. */
export type LoggedTraceEvent = {
  readonly mark: string;
  readonly fields: TraceFields;
  readonly path: string;
  readonly image: string;
  readonly reason: string;
};

export function parseTraceEvent(mark: string, fields: TraceFields): LoggedTraceEvent {
  const fieldOf = (name: string): string => String(fields[name] ?? "");
  return { mark, fields, path: fieldOf("path"), image: fieldOf("image"), reason: fieldOf("reason") };
}

export const DOWNLOAD_END_EVENTS: readonly string[] = [
  "download_done",
  "download_aborted",
  "download_superseded",
];

export type ConnectionFrame = DecodedFrame & { readonly conn: ConnId; readonly size: number };

/** A step of a server or client, decoded once for all invariants. Malformed frames are omitted. */
export type DecodedStep = {
  readonly event: Event;
  readonly effects: readonly Effect[];
  readonly received: ConnectionFrame | null;
  readonly sent: readonly ConnectionFrame[];
  /** The disk request that the event completes. */
  readonly finished: { readonly request: DiskRequest; readonly result: DiskResult } | null;
};

/** Returns a function that must be called for every step, because it matches disk results with their requests. */
export function createStepDecoder(): (host: string, event: Event, effects: readonly Effect[]) => DecodedStep {
  const requests = new Map<string, DiskRequest>();
  function decode(conn: ConnId, bytes: Uint8Array): ConnectionFrame | null {
    const frame = readFrame(bytes);
    return frame && Object.assign(frame, { conn, size: bytes.length });
  }
  return (host, event, effects) => {
    let finished: DecodedStep["finished"] = null;
    if (event.kind === "disk_done") {
      const request = requests.get(`${host} ${event.op}`);
      if (request !== undefined) finished = { request, result: event.result };
      requests.delete(`${host} ${event.op}`);
    }
    const sent: ConnectionFrame[] = [];
    for (const effect of effects) {
      if (effect.kind === "disk") requests.set(`${host} ${effect.op}`, effect.request);
      const frame = effect.kind === "send_frame" ? decode(effect.conn, effect.bytes) : null;
      if (frame !== null) sent.push(frame);
    }
    return {
      event,
      effects,
      received: event.kind === "frame" ? decode(event.conn, event.bytes) : null,
      sent,
      finished,
    };
  };
}
