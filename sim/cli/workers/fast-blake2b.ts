/** BLAKE2b in WebAssembly, for the workers of the command line and of the playground. It must not import Node.js. */
import { createBLAKE2b } from "hash-wasm";
import { type CryptoPrimitives, PORTABLE_PRIMITIVES } from "../../world/determinism/cached-crypto.ts";

/** Returns the portable code if the engine runs without a JIT compiler, and so has no WebAssembly. */
export async function createFastBlake2b(): Promise<CryptoPrimitives["blake2b"]> {
  if (!("WebAssembly" in globalThis)) return (bytes) => PORTABLE_PRIMITIVES.blake2b(bytes);
  const hasher = await createBLAKE2b(256);
  return (bytes) => hasher.init().update(bytes).digest("binary");
}
