/** Tests the parsers of records on untrusted status pages. */
import { expect, test } from "vitest";
import {
  parseAnnotations,
  parseLogPage,
  parsePathRules,
  recordFieldOf,
} from "../../../../../kernel/boundary/status/record-pages.ts";

const TIME = "1970-01-01T00:00:01.000Z";
const base64Of = (length) => Buffer.alloc(length).toString("base64");
const ROW = { key: "ab".repeat(32), signature: base64Of(64), payload: base64Of(2) };

test.each([
  { key: "AB".repeat(32) },
  { key: `${ROW.key}0` },
  { signature: base64Of(63) },
  { signature: base64Of(65) },
  { payload: "!" },
  { payload: null },
])("drops only the malformed row of a log page (%#)", (change) => {
  expect(parseLogPage({ records: [{ ...ROW, ...change }, ROW] }).records).toEqual([
    { key: ROW.key, signature: new Uint8Array(64), payload: new Uint8Array(2) },
  ]);
});

test.each([
  [null, undefined],
  [{}, { message: null, meta: {}, environment: null, expires: null }],
  [
    { message: "m", meta: { a: "b" }, environment: "e", expires: 1_000 },
    { message: "m", meta: { a: "b" }, environment: "e", expires: TIME },
  ],
])("prints and parses the annotations %j", (annotations, record) => {
  expect(recordFieldOf(annotations)).toEqual({ record });
  expect(parseAnnotations(record)).toStrictEqual(annotations);
});

test("drops invalid annotations", () => {
  expect(parseAnnotations({ message: 1, expires: "soon", meta: { "a b": "x", b: 1, c: "y" } })).toEqual({
    meta: { c: "y" },
  });
});

test("gives a path's rules defaults, and limits its deletions to 100", () => {
  expect(parsePathRules({})).toBeNull();
  expect(parsePathRules({ records: { append_only: 1, may_expire: 1 } })).toMatchObject({
    deletedAt: null,
    requiredSignatures: 1,
    appendOnly: false,
    mayExpire: null,
  });
  const records = {
    required_signatures: 2,
    append_only: true,
    may_expire: false,
    deletions: Array(101).fill(TIME),
  };
  expect(parsePathRules({ records })).toMatchObject({
    requiredSignatures: 2,
    appendOnly: true,
    mayExpire: false,
    deletions: Array(100).fill(1_000),
  });
});
