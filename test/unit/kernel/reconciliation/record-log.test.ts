/** Tests the encoding of records, and the laws of the log that anti-entropy relies on. */
import * as fc from "fast-check";
import { expect, test } from "vitest";
import type { ImageId, VPath } from "../../../../kernel/core/model/ids.ts";
import { RECORD_BYTES_MAX, type SignedRecord } from "../../../../kernel/core/model/record.ts";
import { cborMap, encodeCbor } from "../../../../kernel/core/wire/cbor/codec.ts";
import { decodeRecord, decodeStatement, SIGNED_PAYLOADS } from "../../../../kernel/core/wire/record-codec.ts";
import { addRecord, createRecordLog, dropEntries } from "../../../../kernel/reconciliation/record-log.ts";
import { recordPayload, uploadPayload } from "../../../../kernel/signatures/payload.ts";
import { encodeBucket } from "../../../../kernel/storage/database/record-files.ts";

const [PATH, IMAGE] = ["/site/a" as VPath, "ab".repeat(32) as ImageId];
const payloadOf = (fields: Parameters<typeof cborMap>[0]) =>
  encodeCbor(["ciruela record", cborMap({ kind: "deploy", path: PATH, time: 2, ...fields })]);

test("a record cannot pass as the signature of a version", () => {
  expect(decodeStatement(uploadPayload(PATH, IMAGE, 2))).toMatchObject({ kind: "version" });
  expect(decodeStatement(payloadOf({}))).toMatchObject({ kind: "deploy" });
  expect(decodeStatement(payloadOf({ kind: "version" }))).toBeNull();
});

test("keeps the signed bytes of a record with an unknown kind and field", () => {
  const payload = payloadOf({ kind: "freeze", until: 7 });
  const record = decodeRecord({ payload, key: "cd".repeat(32), signature: new Uint8Array(64) });
  expect(record?.statement).toEqual({ kind: "freeze", path: PATH, time: 2 });
  expect(Buffer.from(encodeBucket([record!])).includes(Buffer.from(payload))).toBe(true);
});

test("a bucket has the same encoding as the records of a message", async () => {
  const record = fc.record({
    payload: fc.uint8Array({ maxLength: 300, size: "max" }),
    key: fc.constantFrom("cd".repeat(32), "ef".repeat(32)),
    signature: fc.uint8Array({ minLength: 64, maxLength: 64 }),
  });
  await fc.assert(
    fc.property(fc.array(record, { maxLength: 30, size: "max" }), (records) => {
      expect(encodeBucket(records)).toEqual(encodeCbor(SIGNED_PAYLOADS.encode(records)));
    }),
    { seed: 1, numRuns: 30 },
  );
});

test.each([
  ["is too large", { message: "x".repeat(RECORD_BYTES_MAX) }],
  ["has a time without a date", { time: 2 ** 50 }],
  ["has an invalid environment", { environment: "a b" }],
])("refuses a record that %s", (_, fields) => {
  expect(decodeStatement(payloadOf(fields))).toBeNull();
});

test("a log depends only on the records that it still has, in whatever order they came and went", async () => {
  const lines = fc.uniqueArray(
    fc.tuple(fc.constantFrom("a", "b"), fc.integer({ min: 0, max: 600 }), fc.boolean()),
    { selector: String },
  );
  const logOf = (records: readonly SignedRecord[]) => {
    const log = createRecordLog();
    for (const record of records) addRecord(log, record);
    return log;
  };
  const summaryOf = ({
    digest,
    statements,
    entries,
    paths,
    removals,
    buckets,
  }: ReturnType<typeof logOf>) => ({
    digest,
    statements,
    entries: entries.map(({ path, time, records }) => [path, time, records.length]),
    paths: new Map(Array.from(paths, ([path, each]) => [path, each.map(({ time }) => time)])),
    removals: new Map(Array.from(removals, ([path, each]) => [path, each.length])),
    buckets: new Map(Array.from(buckets, ([number, each]) => [number, each.digest])),
  });
  await fc.assert(
    fc.property(lines, fc.integer({ min: 2, max: 4 }), (items, divisor) => {
      const records = items.map(([name, time, deletes], nth) => {
        const payload = recordPayload({
          kind: deletes ? "delete" : "deploy",
          path: `/site/${name}` as VPath,
          time,
        });
        return decodeRecord({ payload, key: "cd".repeat(32), signature: new Uint8Array(64).fill(nth + 1) })!;
      });
      const log = logOf([...records, ...records]);
      dropEntries(log, new Set(log.entries.filter(({ time }) => time % divisor === 0)));
      const rest = records.filter(({ statement }) => statement.time % divisor !== 0);
      expect(summaryOf(log)).toEqual(summaryOf(logOf(rest.toReversed())));
    }),
    { seed: 92 },
  );
});
