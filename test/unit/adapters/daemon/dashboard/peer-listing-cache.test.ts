/** Tests the cache through which the dashboard fetches large status pages from peers. */
import { afterEach, beforeEach, expect, test, vi } from "vitest";
import {
  createPeerListingCache,
  type PeerListingCache,
} from "../../../../../adapters/daemon/dashboard/peer-listing-cache.ts";

let pages: PeerListingCache;
let requests: string[];

beforeEach(() => {
  vi.useFakeTimers();
  requests = [];
  pages = createPeerListingCache({
    pages: {
      get(address, path, done) {
        requests.push(`${address}${path}`);
        setTimeout(
          () => done(address === "down:1" ? null : Buffer.from(JSON.stringify({ asked: requests.length }))),
          100,
        );
      },
    },
    isListed: (address) => address !== "unlisted:1",
    mono: Date.now,
  });
});
afterEach(() => {
  vi.useRealTimers();
});

const PENDING = { later: true };

test("the status page cache fetches a peer's page once, and serves it to all callers until it expires", () => {
  expect([pages.get("a:1", "/paths/"), pages.get("a:1", "/paths/")]).toEqual([PENDING, PENDING]);
  vi.advanceTimersByTime(100);
  expect([pages.get("a:1", "/paths/"), pages.get("a:1", "/paths/")]).toEqual([{ asked: 1 }, { asked: 1 }]);
  vi.advanceTimersByTime(6_000);
  expect(pages.get("a:1", "/paths/")).toEqual(PENDING);
  vi.advanceTimersByTime(100);
  expect(pages.get("a:1", "/paths/")).toEqual({ asked: 2 });
});

test("the status page cache never contacts an address outside the peer list", () => {
  expect(pages.get("unlisted:1", "/paths/")).toBeNull();
  expect(requests).toEqual([]);
});

test("the status page cache returns null for a peer that is down", () => {
  pages.get("down:1", "/paths/");
  vi.advanceTimersByTime(100);
  expect(pages.get("down:1", "/paths/")).toBeNull();
});

test("the status page cache holds at most four pages, and frees their places when they expire", () => {
  for (let at = 0; at < 10; at++) expect(pages.get("a:1", `/changes/?after=${at}`)).toEqual(PENDING);
  expect(requests.length).toBe(4);
  vi.advanceTimersByTime(31_000);
  pages.get("a:1", "/changes/?after=9");
  expect(requests.length).toBe(5);
});
