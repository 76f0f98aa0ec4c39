/**
 * Fetches status pages from a peer on behalf of a client that cannot reach it (`kernel/boundary/status/relay.ts`).
 *
 * `peer-poller.ts` polls peers for the dashboard with this server's rights, and serves all browsers from one cache. A
 * client needs a fresh page with its own rights, so nothing is cached or shared here. The limits cap the load that
 * clients can put on this server and its peers.
 */
import type { Address } from "../../../kernel/core/model/ids.ts";
import { parseJsonPage } from "../../../kernel/boundary/status/status-page-parser.ts";
import { type PageResponse, printRelayResponse } from "../../../kernel/boundary/status/relay.ts";
import type { Result } from "../../../kernel/core/base/result.ts";
import type { PublicKey } from "../../../kernel/signatures/public-key.ts";
import type { RelayPlan } from "../../../kernel/server/monitoring/status/status.ts";
import { startTimeout } from "../../net/pause-aware-timeout.ts";
import type { HttpPort } from "../../runtime/ports.ts";
import { jsonLine } from "../../process/io/terminal-escaping.ts";
import type { RelayReply, StatusRelay } from "../../net/http/page-sources.ts";

/** Maximum number of relayed requests in flight, in total and (below) per peer. */
const REQUESTS_MAX = 512;
const REQUESTS_PER_PEER_MAX = 64;
/** Maximum total size of pages that are buffered for clients that have not read them yet. */
const BUFFERED_BYTES_MAX = 32 * 1024 * 1024;

const STATUS_OF = { not_relayable: 400, not_listed: 403 } as const;
const BUSY: RelayReply = { status: 503, body: "Too many relayed requests. Try again later.\n" };

export type StatusRelayOptions = {
  readonly plan: (
    userKeys: readonly PublicKey[] | null,
    url: string,
  ) => Result<RelayPlan, keyof typeof STATUS_OF>;
  /** An HTTP client that has no credentials and never uses TLS. */
  readonly anonymous: HttpPort;
  /** An HTTP client that authenticates with the cluster key. */
  readonly authenticated: HttpPort;
  readonly ownAddress: () => Address;
};

export function createStatusRelay(options: StatusRelayOptions): StatusRelay {
  const inFlightTo = new Map<Address, number>();
  let inFlight = 0;
  let bufferedBytes = 0;

  function count(address: Address, change: number): void {
    const left = (inFlightTo.get(address) ?? 0) + change;
    if (left === 0) inFlightTo.delete(address);
    else inFlightTo.set(address, left);
    inFlight += change;
  }

  function forward(plan: RelayPlan, address: Address, reply: (reply: RelayReply) => void): () => void {
    const { paths, isDelegated, timeoutMs } = plan;
    const responses = paths.map((): PageResponse => ({ page: null, timedOut: true }));
    let outstanding = paths.length;
    let heldBytes = 0;
    let isFinished = false;
    const finish = (result?: RelayReply): void => {
      isFinished = true;
      cancelTimeout();
      reply(result ?? { status: 200, body: jsonLine(printRelayResponse(responses)) });
    };
    const cancelTimeout = startTimeout(timeoutMs, finish);
    const pages = isDelegated ? options.authenticated : options.anonymous;
    count(address, paths.length);
    for (const [at, path] of paths.entries()) {
      const received: Parameters<HttpPort["get"]>[2] = (body, date, info) => {
        count(address, -1);
        if (isFinished) return;
        const size = body?.length ?? 0;
        if (bufferedBytes + size > BUFFERED_BYTES_MAX) return finish(BUSY);
        bufferedBytes += size;
        heldBytes += size;
        responses[at] = { ...info, page: parseJsonPage(body), ...(date === undefined ? {} : { date }) };
        outstanding -= 1;
        if (outstanding === 0) finish();
      };
      pages.get(address, path, received, isDelegated, true);
    }
    return () => {
      isFinished = true;
      cancelTimeout();
      bufferedBytes -= heldBytes;
    };
  }

  return (userKeys, url, reply) => {
    const plan = options.plan(userKeys, url);
    if (plan.ok) {
      const { address: listed, paths } = plan.value;
      const address = listed === "self" ? options.ownAddress() : listed;
      const fits =
        inFlight + paths.length <= REQUESTS_MAX &&
        (inFlightTo.get(address) ?? 0) + paths.length <= REQUESTS_PER_PEER_MAX;
      if (fits) return forward(plan.value, address, reply);
    }
    reply(plan.ok ? BUSY : { status: STATUS_OF[plan.code], body: `${plan.detail}\n` });
    return () => {};
  };
}
