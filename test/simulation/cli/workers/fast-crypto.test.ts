/** Compares the simulator's fast cryptography backend with the portable one. */
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { createFastCrypto } from "../../../../sim/cli/workers/fast-crypto.ts";
import { PORTABLE_PRIMITIVES } from "../../../../sim/world/determinism/cached-crypto.ts";

test("the fast hash and signature functions give the same results as the portable implementation", async () => {
  const fast = await createFastCrypto();
  const secret = fc.uint8Array({ minLength: 32, maxLength: 32 });
  await fc.assert(
    fc.property(secret, fc.uint8Array({ maxLength: 300 }), fc.nat(511), (seed, bytes, bit) => {
      expect(fast.blake2b(bytes)).toEqual(PORTABLE_PRIMITIVES.blake2b(bytes));
      expect(fast.sha512(bytes)).toEqual(PORTABLE_PRIMITIVES.sha512(bytes));
      const key = PORTABLE_PRIMITIVES.publicKeyOf(seed);
      expect(fast.publicKeyOf(seed)).toBe(key);
      const signature = PORTABLE_PRIMITIVES.sign(seed, bytes);
      expect(fast.sign(seed, bytes)).toEqual(signature);
      const corrupted = signature.slice();
      corrupted[bit >> 3] = (corrupted[bit >> 3] as number) ^ (1 << (bit & 7));
      for (const each of [signature, corrupted, signature.subarray(1)])
        expect(fast.verify(key, bytes, each)).toBe(PORTABLE_PRIMITIVES.verify(key, bytes, each));
    }),
    { numRuns: 20 },
  );
});
