/**
 * Fetches and caches the path lists and change logs of other servers, for base directories that this server does not
 * have. A browser gets the cached page, or a response that asks it to retry. Only these two pages are fetched, only
 * from listed peers, and only a few are cached.
 */
import type { Address } from "../../../kernel/core/model/ids.ts";
import type { HttpPort } from "../../runtime/ports.ts";
import { tryOr } from "../../process/io/os-error.ts";

export const LONG_PAGE_BYTES_MAX = 8 * 1024 * 1024;
const CACHED_MAX = 4;
/** All browsers share a cached page for this long before it is fetched again. */
const FRESH_MS = 5_000;
const CACHED_MS = 30_000;

export type PeerListingCache = {
  /** Returns the parsed page, `{ later: true }` while it is being fetched, or null if it is unavailable. */
  get(address: string, target: string): unknown;
};

type CachedPage = { text: string | null; at: number; isInFlight: boolean; timer: NodeJS.Timeout | null };

export function createPeerListingCache(options: {
  readonly pages: HttpPort;
  readonly isListed: (address: string) => boolean;
  readonly mono: () => number;
}): PeerListingCache {
  const cached = new Map<string, CachedPage>();
  const pending = { later: true };

  function fetchPage(key: string, address: string, target: string): void {
    const page: CachedPage = { text: null, at: 0, isInFlight: true, timer: null };
    cached.set(key, page);
    options.pages.get(address as Address, target, (body) => {
      page.text = body === null ? null : Buffer.from(body).toString();
      page.at = options.mono();
      page.isInFlight = false;
      page.timer = setTimeout(() => cached.delete(key), CACHED_MS).unref();
    });
  }

  return {
    get(address, target) {
      if (!options.isListed(address)) return null;
      const key = `${address} ${target}`;
      const page = cached.get(key);
      if (page?.isInFlight === true) return pending;
      if (page !== undefined && options.mono() - page.at < FRESH_MS)
        return tryOr(null, (): unknown => (page.text === null ? null : JSON.parse(page.text)));
      // If the cache is full, make the browser retry later. Expiring entries will free up space.
      if (page === undefined && cached.size >= CACHED_MAX) return pending;
      if (page?.timer != null) clearTimeout(page.timer);
      fetchPage(key, address, target);
      return pending;
    },
  };
}
