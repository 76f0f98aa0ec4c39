/** HTTP client for the servers' JSON status endpoints. */
import type { Address } from "../../../kernel/core/model/ids.ts";
import { type JsonPage, parseJsonPage } from "../../../kernel/boundary/status/status-page-parser.ts";
import { parseRelayResponse, printRelayRequest } from "../../../kernel/boundary/status/relay.ts";
import type { SurveyedServer } from "../../../kernel/client/survey/survey.ts";
import type { PageClientOptions } from "../../net/http/page-client.ts";
import { ClusterAccess } from "./cluster-access.ts";

export type StatusClient = {
  readonly resolve: (name: string) => Promise<readonly Address[]>;
  /** Fetches a JSON endpoint. Resolves to null if the server does not respond or has no such endpoint. */
  readonly get: (address: Address, target: string) => Promise<JsonPage | null>;
  /** Fetches a page directly or through the server's relay. An older relay rejects a page that it does not know. */
  readonly getFrom: (server: SurveyedServer, page: string) => Promise<JsonPage | null>;
};

export function createStatusClient(
  access: ClusterAccess,
  options: Partial<PageClientOptions> = {},
): StatusClient {
  const pages = access.createPageClient(options);
  const get: StatusClient["get"] = (address, target) =>
    new Promise((done) => pages.get(address, target, (body) => done(parseJsonPage(body))));
  return {
    resolve: (name) => new Promise((done) => access.names.resolve(name, done)),
    get,
    async getFrom({ address, relayedBy, relayRoute }, page) {
      if (relayedBy === undefined || relayRoute === undefined) return get(address, page);
      const request = printRelayRequest({ ...relayRoute.target, pages: [page], isRetry: true });
      return parseRelayResponse(await get(relayRoute.relay, request), 1)?.[0]?.page ?? null;
    },
  };
}

const CONCURRENT_REQUESTS_MAX = 16;

export async function mapConcurrently<Item, Value>(
  items: readonly Item[],
  compute: (item: Item) => Promise<Value>,
  limit = CONCURRENT_REQUESTS_MAX,
): Promise<readonly Value[]> {
  const values: Value[] = [];
  const queue = items.entries();
  const work = async (): Promise<void> => {
    for (const [at, item] of queue) values[at] = await compute(item);
  };
  await Promise.all(Array.from({ length: limit }, work));
  return values;
}
