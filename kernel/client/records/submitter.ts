/** The state machine of one `PutRecords` request: it dials a server, sends the records, and stops at the response. */
import { DEFAULT_LIMITS } from "../../boundary/config.ts";
import type { Effect } from "../../boundary/effect.ts";
import type { Event } from "../../boundary/event.ts";
import type { Features } from "../../core/features/feature.ts";
import type { MonoMs, Now } from "../../core/model/ids.ts";
import { decodeFrame } from "../../core/wire/messages/frame-codec.ts";
import {
  connectionTo,
  connSupports,
  createConnectionTable,
  handleConnOpened,
  sendRpcRequest,
} from "../../rpc/connections.ts";
import type { Submission, UpdateTasks } from "../update/routine.ts";

export type Submitter = {
  readonly state: { result: UpdateTasks["submit"]["result"]; deadline: MonoMs | null; hasEnded: boolean };
  step(event: Event, now: Now): readonly Effect[];
  wakeAt(): MonoMs;
  result(): UpdateTasks["submit"]["result"];
};

export function createSubmitter(
  { address, path, records }: Submission,
  features: Features,
  timeoutMs: number = DEFAULT_LIMITS.requestMs,
): Submitter {
  const links = createConnectionTable<null>(DEFAULT_LIMITS, features);
  const state: Submitter["state"] = { result: null, deadline: null, hasEnded: false };

  /** Returns true if the request has ended. */
  function handle(event: Event, now: Now, out: Effect[]): boolean {
    if (state.deadline === null) {
      state.deadline = (now.mono + timeoutMs) as MonoMs;
      return connectionTo(links, address, now.mono, out) === null;
    }
    if (event.kind === "conn_open") {
      handleConnOpened(links, event, now.mono, out);
      if (connSupports(links, event.conn, "records"))
        return !sendRpcRequest(
          links,
          event.conn,
          { type: "PutRecords", path, records },
          state.deadline,
          null,
          out,
        );
      state.result = { reason: "older_server" };
    }
    const decoded = event.kind === "frame" ? decodeFrame(event.bytes) : null;
    if (decoded?.ok === true && decoded.message.kind === "response") {
      const { response } = decoded.message;
      state.result = {
        reason:
          response.type === "PutRecords"
            ? response.reason
            : response.type === "Error"
              ? response.text
              : "unknown",
      };
    }
    return (
      state.result !== null ||
      event.kind === "conn_closed" ||
      event.kind === "stop" ||
      now.mono >= state.deadline
    );
  }

  return {
    state,
    step(event, now) {
      const out: Effect[] = [];
      if (state.hasEnded || !handle(event, now, out)) return out;
      state.hasEnded = true;
      return [
        ...out,
        ...Array.from(links.conns.keys(), (conn) => ({ kind: "close", conn }) as const),
        { kind: "stopped" },
      ];
    },
    wakeAt: () => state.deadline ?? (0 as MonoMs),
    result: () => state.result,
  };
}
