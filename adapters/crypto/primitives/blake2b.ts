/**
 * BLAKE2b-256, the protocol's hash function, which Node's OpenSSL does not provide.
 *
 * We prefer libsodium, which uses SIMD instructions and takes less than half the time of the WebAssembly fallback. It
 * is used only with the native bindings, and if it is installed and reproduces a known test vector.
 */
import { createBLAKE2b } from "hash-wasm";
import type Koffi from "koffi";
import { equalBytes } from "../../../kernel/core/base/text.ts";
import { hasNativeBindings } from "../../process/native-bindings.ts";

/** Hashes `bytes` and writes the 32-byte digest to `into` at offset `at`. */
export type Blake2b = (bytes: Uint8Array, into: Uint8Array, at: number) => void;

export type HasherName = "libsodium" | "webassembly";

const DIGEST_BYTES = 32;
/** Shared library names for the two ABI versions that libsodium has had since 2017. */
const LIBRARIES = ["libsodium.so.23", "libsodium.so.26"];
/** Test vector: the digest of "abc" from `b2sum -l 256`. RFC 7693 only has a 512-bit vector. */
const ABC_DIGEST_HEX = "bddd813c634239723171ef3fee98579b94964e3bb1cb3e427262c8c068d52319";

let sodiumLoad: Promise<Blake2b | null> | null = null;

/** @param native  pass false to use WebAssembly even if libsodium is installed */
export async function createBlake2b(native = isSodiumAllowed()): Promise<Blake2b> {
  const sodiumHash = native ? await findSodium() : null;
  if (sodiumHash !== null) return sodiumHash;
  const hasher = await createBLAKE2b(DIGEST_BYTES * 8);
  return (bytes, into, at) => into.set(hasher.init().update(bytes).digest("binary"), at);
}

/** Returns the name of the implementation that `createBlake2b` uses. */
export async function hasherName(): Promise<HasherName> {
  return isSodiumAllowed() && (await findSodium()) !== null ? "libsodium" : "webassembly";
}

function isSodiumAllowed(): boolean {
  return process.env["CIRUELA_NO_SODIUM"] === undefined;
}

async function findSodium(): Promise<Blake2b | null> {
  return (await hasNativeBindings()) ? (sodiumLoad ??= loadSodium()) : null;
}

export async function loadSodium(names: readonly string[] = LIBRARIES): Promise<Blake2b | null> {
  const { default: koffi } = await import("koffi");
  for (const name of names) {
    const hash = loadLibrary(koffi, name);
    const digest = new Uint8Array(DIGEST_BYTES);
    hash?.(Buffer.from("abc"), digest, 0);
    if (hash !== null && equalBytes(digest, Buffer.from(ABC_DIGEST_HEX, "hex"))) return hash;
  }
  return null;
}

function loadLibrary(koffi: typeof Koffi, name: string): Blake2b | null {
  try {
    const sodium = koffi.load(name);
    if (sodium.func("int sodium_init()")() < 0) return null;
    const hash = sodium.func(
      "int crypto_generichash(uint8_t *out, size_t outLength, uint8_t *in, uint64_t inLength, uint8_t *key, size_t keyLength)",
    );
    const out = Buffer.alloc(DIGEST_BYTES);
    return (bytes, into, at) => {
      hash(out, DIGEST_BYTES, bytes, bytes.length, null, 0);
      into.set(out, at);
    };
  } catch {
    return null; // The library is not installed.
  }
}
