/** Tests the binary encoding of FUSE requests and responses. */
import * as fc from "fast-check";
import { expect, test } from "vitest";
import {
  decodeSetattr,
  putValidAttributes,
  REQUEST_HEADER_BYTES,
  VALID_ATTRIBUTES_BYTES,
} from "../../../../../adapters/mount/fuse/protocol.ts";

const MODIFIED = 1 << 5;
const [REQUEST_SECONDS, REQUEST_NANOSECONDS] = [REQUEST_HEADER_BYTES + 40, REQUEST_HEADER_BYTES + 60];
const [RESPONSE_SECONDS, RESPONSE_NANOSECONDS] = [16 + 32, 16 + 52];

test("round-trips any modification time through SETATTR and the attribute response, including times before 1970", async () => {
  const seconds = fc.bigInt(-9_000_000_000n, 9_000_000_000n);
  const nanoseconds = fc.integer({ min: 0, max: 999_999_999 });
  await fc.assert(
    fc.property(seconds, nanoseconds, (wholeSeconds, fraction) => {
      const request = Buffer.alloc(REQUEST_HEADER_BYTES + 88);
      request.writeUInt32LE(MODIFIED, REQUEST_HEADER_BYTES);
      request.writeBigInt64LE(wholeSeconds, REQUEST_SECONDS);
      request.writeUInt32LE(fraction, REQUEST_NANOSECONDS);
      const { modifiedNs } = decodeSetattr(request, 0n);
      expect(modifiedNs).toBe(wholeSeconds * 1_000_000_000n + BigInt(fraction));
      const response = Buffer.alloc(VALID_ATTRIBUTES_BYTES);
      const attributes = {
        ino: 2,
        kind: "file",
        size: 0,
        stored: 0,
        mode: 0o644,
        names: 1,
        modifiedNs: modifiedNs ?? 0n,
      } as const;
      putValidAttributes(response, 0, attributes, { uid: 0, gid: 0, validMs: 0 });
      expect(response.readBigInt64LE(RESPONSE_SECONDS)).toBe(wholeSeconds);
      expect(response.readUInt32LE(RESPONSE_NANOSECONDS)).toBe(fraction);
    }),
  );
});
