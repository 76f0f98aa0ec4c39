/** HTTP client for the servers' JSON status endpoints. */
import type { Address } from "../../../kernel/core/model/ids.ts";
import { type JsonPage, parseJsonPage } from "../../../kernel/boundary/status/status-page-parser.ts";
import type { PageClientOptions } from "../../net/http/page-client.ts";
import { ClusterAccess } from "./cluster-access.ts";

export type StatusClient = {
  readonly resolve: (name: string) => Promise<readonly Address[]>;
  /** Fetches a JSON endpoint. Resolves to null if the server does not respond or has no such endpoint. */
  readonly get: (address: Address, target: string) => Promise<JsonPage | null>;
};

export function createStatusClient(
  access: ClusterAccess,
  options: Partial<PageClientOptions> = {},
): StatusClient {
  const pages = access.createPageClient(options);
  return {
    resolve: (name) => new Promise((done) => access.names.resolve(name, done)),
    get: (address, target) =>
      new Promise((done) => pages.get(address, target, (body) => done(parseJsonPage(body)))),
  };
}
