/**
 * The adapters for a program that embeds the kernel and brings its own network. `docs/dev/plug-ins.md` documents them.
 *
 * The other ports are the production ones: the clock, storage threads on real files, hashing, compression and signatures.
 */
import { generateKeyPairSync, sign } from "node:crypto";
import type { Address } from "../../kernel/core/model/ids.ts";
import type { PublicKey } from "../../kernel/signatures/public-key.ts";
import type { RootName } from "../../kernel/storage/io/syscall-types.ts";
import { createDigester } from "../crypto/primitives/digester.ts";
import { createVerifier } from "../crypto/primitives/signature-verifier.ts";
import { openStorageThreadPool } from "../disk/storage-threads.ts";
import { createCompressor } from "../net/compression/brotli.ts";
import { createClock } from "../runtime/clock.ts";
import type { Ports, Signer } from "../runtime/ports.ts";

export { now } from "../runtime/clock.ts";
export { createDriver, type Driver } from "../runtime/driver.ts";
export type { Machine, Ports } from "../runtime/ports.ts";

/** The ports that a transport implements. */
export type NetworkPorts = Pick<Ports, "datagrams" | "links" | "pages">;
export type LocalPorts = Omit<Ports, keyof NetworkPorts | "stopped"> & { close(): Promise<void> };

const STORAGE_THREADS = 2;

/**
 * Opens every port that needs no network. Each name resolves to itself, and log events are discarded.
 *
 * @param db the existing database directory of a server. A client has none.
 */
export async function openLocalPorts(db = ""): Promise<LocalPorts> {
  const clock = createClock();
  const storage = await openStorageThreadPool({
    threads: STORAGE_THREADS,
    context: { db: db as RootName },
    died(error) {
      throw error; // The requests of that thread would never complete.
    },
  });
  return {
    clock,
    storage,
    digester: await createDigester(),
    compressor: createCompressor(),
    verifier: createVerifier(),
    names: { resolve: (name, done) => done([name as Address]) },
    tracer: { trace: () => {} },
    close() {
      clock.close();
      return storage.close();
    },
  };
}

/** Generates an Ed25519 key that lasts as long as the process, and returns the port that signs with it. */
export function generateSigner(): Signer & { readonly publicKey: PublicKey } {
  const pair = generateKeyPairSync("ed25519");
  const publicKey = Buffer.from(pair.publicKey.export({ format: "jwk" }).x ?? "", "base64url").toString(
    "hex",
  ) as PublicKey;
  return {
    publicKey,
    sign: (payloads, done) =>
      done(payloads.map((each) => [{ publicKey, signature: sign(null, each, pair.privateKey) }])),
  };
}
