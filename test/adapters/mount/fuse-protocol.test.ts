/** Tests the binary encoding of FUSE requests and responses. */
import fc from "fast-check";
import { expect, test } from "vitest";
import {
  attributeChangeIn,
  putValidAttributes,
  REQUEST_BYTES,
  VALID_ATTRIBUTES_BYTES,
} from "../../../adapters/mount/fuse/protocol.ts";

const MODIFIED = 1 << 5;
const [REQUEST_SECONDS, REQUEST_NANOSECONDS] = [REQUEST_BYTES + 40, REQUEST_BYTES + 60];
const [ANSWER_SECONDS, ANSWER_NANOSECONDS] = [16 + 32, 16 + 52];

test("round-trips any modification time through SETATTR and the attribute response, including times before 1970", () => {
  const seconds = fc.bigInt(-9_000_000_000n, 9_000_000_000n);
  const nanoseconds = fc.integer({ min: 0, max: 999_999_999 });
  fc.assert(
    fc.property(seconds, nanoseconds, (given, more) => {
      const request = Buffer.alloc(REQUEST_BYTES + 88);
      request.writeUInt32LE(MODIFIED, REQUEST_BYTES);
      request.writeBigInt64LE(given, REQUEST_SECONDS);
      request.writeUInt32LE(more, REQUEST_NANOSECONDS);
      const { modifiedNs } = attributeChangeIn(request, 0n);
      expect(modifiedNs).toBe(given * 1_000_000_000n + BigInt(more));
      const answer = Buffer.alloc(VALID_ATTRIBUTES_BYTES);
      const own = {
        ino: 2,
        kind: "file",
        size: 0,
        stored: 0,
        mode: 0o644,
        names: 1,
        modifiedNs: modifiedNs ?? 0n,
      } as const;
      putValidAttributes(answer, 0, own, { uid: 0, gid: 0, validMs: 0 });
      expect(answer.readBigInt64LE(ANSWER_SECONDS)).toBe(given);
      expect(answer.readUInt32LE(ANSWER_NANOSECONDS)).toBe(more);
    }),
  );
});
