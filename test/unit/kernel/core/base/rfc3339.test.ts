/** Compares the timestamp functions with `Date`. */
import { expect, test } from "vitest";
import { parseRfc3339, rfc3339 } from "../../../../../kernel/core/base/rfc3339.ts";

test.each([1970, 2000, 2024, 2100, 2399, 2400, 9999])(
  "formats and parses both ends of each month of %i",
  (year) => {
    const times = Array.from({ length: 12 }, (_, month) => [
      Date.UTC(year, month),
      Date.UTC(year, month + 1) - 1,
    ]).flat();
    const texts = times.map((ms) => new Date(ms).toISOString());
    expect([times.map(rfc3339), texts.map(parseRfc3339)]).toEqual([texts, times]);
  },
);

test.each([
  ["1970-01-01T00:00:01+00:00", 1_000],
  ["1970-01-01T00:00:00.5Z", 500],
  ["1970-01-01T00:00:00.123999999Z", 123],
  ["1969-12-31T23:59:59Z", null],
  ["2100-02-29T00:00:00Z", null],
  ["2000-01-01T00:00:00+01:00", null],
])("parses %s as %s", (text, ms) => {
  expect(parseRfc3339(text)).toBe(ms);
});
