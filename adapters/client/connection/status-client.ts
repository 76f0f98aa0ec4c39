/**
 * HTTP client for the servers' JSON status endpoints. It resolves host names and connects with this process's TLS
 * configuration.
 */
import type { Address } from "../../../kernel/core/model/ids.ts";
import { type JsonPage, parseJsonPage } from "../../../kernel/boundary/status/status-page-parser.ts";
import { createHostResolver } from "../../net/dns/host-lookup.ts";
import { createPageClient, type PageClientOptions } from "../../net/http/page-client.ts";
import { currentClusterAccess } from "./cluster-access.ts";

export type StatusClient = {
  readonly resolve: (name: string) => Promise<readonly Address[]>;
  /** Fetches a JSON endpoint. Resolves to null if the server does not respond or has no such endpoint. */
  readonly get: (address: Address, target: string) => Promise<JsonPage | null>;
};

/** Creates a status client. `port` is the default for hosts that are given without one. */
export function createStatusClient(port: number, options: Partial<PageClientOptions> = {}): StatusClient {
  const access = currentClusterAccess();
  const names = access?.wrapResolver(createHostResolver({ port })) ?? createHostResolver({ port });
  const dialler = access === null ? {} : { dialler: access.dialler };
  const pages = createPageClient({ localHost: "0.0.0.0", ...options, ...dialler });
  return {
    resolve: (name) => new Promise((done) => names.resolve(name, done)),
    get: (address, target) =>
      new Promise((done) => pages.get(address, target, (body) => done(parseJsonPage(body)))),
  };
}
