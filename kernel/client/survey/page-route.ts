/** Requests a further page of a surveyed server, over the route on which the survey has reached it. */
import { parseRelayResponse, printRelayRequest } from "../../boundary/status/relay.ts";
import type { JsonPage } from "../../boundary/status/status-page-parser.ts";
import type { Address } from "../../core/model/ids.ts";
import type { SurveyedServer } from "./state.ts";

export type PageRoute = {
  readonly request: { readonly address: Address; readonly target: string };
  /** Extracts the page from the response. An older relay rejects a page that it does not know. */
  readonly unwrap: (response: JsonPage | null) => JsonPage | null;
};

export function pageRouteOf({ address, relayedBy, relayRoute }: SurveyedServer, page: string): PageRoute {
  if (relayedBy === undefined || relayRoute === undefined)
    return { request: { address, target: page }, unwrap: (response) => response };
  const target = printRelayRequest({ ...relayRoute.target, pages: [page], isRetry: true });
  return {
    request: { address: relayRoute.relay, target },
    unwrap: (response) => parseRelayResponse(response, 1)?.[0]?.page ?? null,
  };
}
