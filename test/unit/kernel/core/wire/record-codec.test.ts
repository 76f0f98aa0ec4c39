/** Tests which signed payloads are valid records. */
import { expect, test } from "vitest";
import { decodeStatement, encodeStatement } from "../../../../../kernel/core/wire/record-codec.ts";

const STATEMENT = { kind: "delete", path: "/k/a", time: 1 };
const YEAR_10000_MS = Date.UTC(10_000, 0);
const OVERHEAD_BYTES = encodeStatement({ ...STATEMENT, message: "m".repeat(300) }).length - 300;

test.each([
  ["poses as a version", { kind: "future" }, { kind: "version" }],
  ["is dated after 9999", { time: YEAR_10000_MS - 1 }, { time: YEAR_10000_MS }],
  ["has an invalid environment", { environment: "e".repeat(64) }, { environment: "e".repeat(65) }],
  ["exceeds 8 KiB", ...[8_192, 8_193].map((bytes) => ({ message: "m".repeat(bytes - OVERHEAD_BYTES) }))],
])("rejects a record that %s", (_, valid, invalid) => {
  const decoded = [valid, invalid].map((fields) =>
    decodeStatement(encodeStatement({ ...STATEMENT, ...fields })),
  );
  expect(decoded).toEqual([{ ...STATEMENT, ...valid }, null]);
});
