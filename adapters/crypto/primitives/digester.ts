/**
 * The digester port: computes BLAKE2b-256 of inputs that are too large to hash inside a kernel step. At 900 MB/s, the
 * largest listing takes a few milliseconds.
 */
import type { Digest } from "../../../kernel/core/model/ids.ts";
import { toHex } from "../../../kernel/core/base/text.ts";
import { createBlake2b } from "./blake2b.ts";
import type { Digester } from "../../runtime/ports.ts";

export async function createDigester(): Promise<Digester> {
  const blake2b = await createBlake2b();
  return {
    digest(bytes, done) {
      const digest = new Uint8Array(32);
      blake2b(bytes, digest, 0);
      done(toHex(digest) as Digest);
    },
  };
}
