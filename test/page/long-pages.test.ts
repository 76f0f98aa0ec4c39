/** Tests the cache through which the dashboard fetches large status pages from peers. */
import { afterEach, beforeEach, expect, test, vi } from "vitest";
import { createLongPages, type LongPages } from "../../adapters/page/long-pages.ts";

let pages: LongPages;
let asked: string[];

beforeEach(() => {
  vi.useFakeTimers();
  asked = [];
  pages = createLongPages({
    pages: {
      get(address, path, done) {
        asked.push(`${address}${path}`);
        setTimeout(
          () => done(address === "down:1" ? null : Buffer.from(JSON.stringify({ asked: asked.length }))),
          100,
        );
      },
    },
    isListed: (address) => address !== "stranger:1",
    mono: Date.now,
  });
});
afterEach(() => {
  vi.useRealTimers();
});

const later = { later: true };

test("fetches a peer's page once, and serves it to all callers until it expires", () => {
  expect([pages.get("a:1", "/paths/"), pages.get("a:1", "/paths/")]).toEqual([later, later]);
  vi.advanceTimersByTime(100);
  expect([pages.get("a:1", "/paths/"), pages.get("a:1", "/paths/")]).toEqual([{ asked: 1 }, { asked: 1 }]);
  vi.advanceTimersByTime(6_000);
  expect(pages.get("a:1", "/paths/")).toEqual(later);
  vi.advanceTimersByTime(100);
  expect(pages.get("a:1", "/paths/")).toEqual({ asked: 2 });
});

test("never contacts an address outside the peer list", () => {
  expect(pages.get("stranger:1", "/paths/")).toBeNull();
  expect(asked).toEqual([]);
});

test("returns null for a peer that is down", () => {
  pages.get("down:1", "/paths/");
  vi.advanceTimersByTime(100);
  expect(pages.get("down:1", "/paths/")).toBeNull();
});

test("holds at most four pages, and expires them automatically", () => {
  for (let at = 0; at < 10; at++) expect(pages.get("a:1", `/changes/?after=${at}`)).toEqual(later);
  expect(asked.length).toBe(4);
  vi.advanceTimersByTime(31_000);
  pages.get("a:1", "/changes/?after=9");
  expect(asked.length).toBe(5);
});
