/**
 * HTTP client for the servers' JSON status endpoints. It resolves host names and connects with this process's TLS
 * configuration.
 */
import type { Address } from "../../../kernel/ids.ts";
import { type Page, pageOf } from "../../../kernel/page.ts";
import { createNames } from "../../net/names.ts";
import { createPages, type PagesOptions } from "../../net/pages.ts";
import { accessOfRun } from "../access.ts";

export type ServerPages = {
  readonly resolve: (name: string) => Promise<readonly Address[]>;
  /** Fetches a JSON endpoint. Resolves to null if the server does not respond or has no such endpoint. */
  readonly get: (address: Address, target: string) => Promise<Page | null>;
};

/** Creates a status client. `port` is the default for hosts that are given without one. */
export function createServerPages(port: number, options: Partial<PagesOptions> = {}): ServerPages {
  const access = accessOfRun();
  const names = access?.wrapResolver(createNames({ port })) ?? createNames({ port });
  const dialler = access === null ? {} : { dialler: access.dialler };
  const pages = createPages({ localHost: "0.0.0.0", ...options, ...dialler });
  return {
    resolve: (name) => new Promise((done) => names.resolve(name, done)),
    get: (address, target) => new Promise((done) => pages.get(address, target, (body) => done(pageOf(body)))),
  };
}
