/** Hash functions for tests. They use implementations that are independent of those in the product. */
import { blake2b } from "@noble/hashes/blake2.js";
import { createHash } from "node:crypto";
import type { HashFunction } from "../../kernel/core/index/format/parse.ts";

export const digestBytes: HashFunction = (hashName, bytes) =>
  hashName === "sha512/256"
    ? new Uint8Array(createHash("sha512-256").update(bytes).digest())
    : blake2b(bytes, { dkLen: 32 });
