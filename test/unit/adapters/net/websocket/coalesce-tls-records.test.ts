/** Tests that decrypted TLS records are coalesced into larger chunks before WebSocket framing. */
import { Readable } from "node:stream";
import { expect, test } from "vitest";
import {
  coalesceTlsRecords,
  COALESCED_BYTES_MAX,
} from "../../../../../adapters/net/websocket/coalesce-tls-records.ts";
import { exclusiveBufferOf, SHARED_BYTES_MAX } from "../../../../../adapters/process/frame-transfer.ts";

const RECORD_BYTES = 16_384;

test("coalesces TLS records into larger chunks in order, and never treats a slice of a chunk as owning the whole buffer", async () => {
  const session = new Readable({ read() {} });
  coalesceTlsRecords(session);
  const parts: Buffer[] = [];
  session.on("data", (part: Buffer) => parts.push(part));
  const records = Array.from({ length: 60 }, (_, at) => Buffer.alloc(at % 5 === 3 ? 500 : RECORD_BYTES, at));
  for (const record of records) session.push(record);
  session.push(null);
  await new Promise((done) => session.once("end", done));
  expect(Buffer.concat(parts).equals(Buffer.concat(records))).toBe(true);
  expect(parts.length).toBeLessThan(records.length / 2);
  expect(Math.max(...parts.map(({ length }) => length))).toBeLessThanOrEqual(COALESCED_BYTES_MAX);
  const long = parts.filter(({ length }) => length > SHARED_BYTES_MAX + 1);
  expect(long.length).toBeGreaterThan(0);
  for (const part of long) expect(exclusiveBufferOf(part.subarray(1))).toBeNull();
  expect(exclusiveBufferOf(Buffer.alloc(SHARED_BYTES_MAX + 1))).not.toBeNull();
});
