/**
 * The HTTP layer of a simulated server: status codes, the machine ID header, and a model of
 * `adapters/daemon/dashboard/status-relay.ts`.
 */
import type { HttpPort } from "../../../adapters/runtime/ports.ts";
import type { Address, MachineId } from "../../../kernel/core/model/ids.ts";
import { parseJsonPage } from "../../../kernel/boundary/status/status-page-parser.ts";
import { type PageResponse, printRelayResponse } from "../../../kernel/boundary/status/relay.ts";
import type { AuthProof } from "../../../kernel/boundary/security-mode.ts";
import type { RelayPlan } from "../../../kernel/server/monitoring/status/status.ts";
import { utf8Encode } from "../../../kernel/core/base/text.ts";
import { MILLISECOND, type Timeline } from "../hosts/timeline.ts";

/** The outcome of routing an HTTP request: respond directly, or relay the request to another server. */
export type HttpAction =
  | {
      readonly kind: "respond";
      readonly status: number;
      readonly body: Uint8Array | null;
      readonly machine?: MachineId;
    }
  | { readonly kind: "relay"; readonly plan: RelayPlan };

/** Routes an HTTP request. `proof` holds the requester's credentials, and is absent for a plaintext request. */
export type HttpHandler = (path: string, proof?: AuthProof) => HttpAction;

type PageFetcher = (address: Address, path: string, done: Parameters<HttpPort["get"]>[2]) => void;

/** Calls `reply` once, when all pages have arrived or the plan's timeout has passed. */
export function relayPages(
  timeline: Timeline,
  { paths, timeoutMs }: RelayPlan,
  address: Address,
  fetch: PageFetcher,
  reply: (body: Uint8Array) => void,
): void {
  const responses = paths.map((): PageResponse => ({ page: null, timedOut: true }));
  let outstanding = paths.length;
  let isFinished = false;
  const finish = (): void => {
    if (!isFinished) reply(utf8Encode(JSON.stringify(printRelayResponse(responses))));
    isFinished = true;
  };
  timeline.after(timeoutMs * MILLISECOND, finish);
  for (const [at, path] of paths.entries())
    fetch(address, path, (body, date, info) => {
      responses[at] = { ...info, page: parseJsonPage(body), ...(date === undefined ? {} : { date }) };
      outstanding -= 1;
      if (outstanding === 0) finish();
    });
}
