/**
 * Authenticated encryption ("sealing") of datagrams between the servers of a cluster:
 *
 *   1 | sender's salt, 16 bytes | counter, 6 bytes | AES-256-GCM of the packet | tag, 16 bytes
 *
 * Each process picks a random salt and derives its own key from it, so that no key and nonce pair is ever reused.
 * Replay detection is left to the kernel, which receives the salt (as `run`) and the counter.
 */
import { createCipheriv, createDecipheriv, randomBytes } from "node:crypto";
import { type KeyId, type DatagramSeal, SEAL_BYTES } from "../../../kernel/boundary/security-mode.ts";
import { BoundedMap } from "../../process/bounded-map.ts";
import { type ClusterKey, deriveKey } from "./cluster-key.ts";

/** The first byte of a sealed datagram. A plaintext packet is a CBOR array, which never starts with this byte. */
const FORMAT = 1;
const SALT_BYTES = 16;
const COUNT_BYTES = 6;
const HEADER_BYTES = 1 + SALT_BYTES + COUNT_BYTES;
const TAG_BYTES = 16;
const NONCE_BYTES = 12;
const CIPHER = "aes-256-gcm";
/**
 * Maximum number of cached per-sender decryption keys. It allows two keys (before and after a restart) for every server
 * in the largest supported cluster.
 */
const CACHED_KEYS_MAX = 20_000;

type SenderKey = { readonly id: KeyId; readonly derived: Buffer };

export type OpenedDatagram = { readonly seal: DatagramSeal; readonly bytes: Uint8Array };

export type Sealer = {
  seal(bytes: Uint8Array): Uint8Array;
  /** Decrypts a datagram. Returns null if it was modified in transit or sealed with an unknown key. */
  open(bytes: Uint8Array): OpenedDatagram | null;
};

export function isSealed(bytes: Uint8Array): boolean {
  return bytes[0] === FORMAT && bytes.length > SEAL_BYTES;
}

/** Creates a sealer. `keys` returns the current cluster keys, of which the first is used to encrypt. */
export function createSealer(keys: () => readonly ClusterKey[]): Sealer {
  const salt = randomBytes(SALT_BYTES);
  const sendKeys = new Map<KeyId, Buffer>();
  const senderKeys = new BoundedMap<SenderKey>(CACHED_KEYS_MAX);
  let count = 0;

  function openWith(derived: Buffer, bytes: Uint8Array): Uint8Array | null {
    const nonce = nonceOf(bytes.subarray(1 + SALT_BYTES, HEADER_BYTES));
    const decipher = createDecipheriv(CIPHER, derived, nonce, { authTagLength: TAG_BYTES });
    decipher.setAAD(bytes.subarray(0, HEADER_BYTES));
    decipher.setAuthTag(bytes.subarray(-TAG_BYTES));
    const plaintext = decipher.update(bytes.subarray(HEADER_BYTES, -TAG_BYTES));
    try {
      decipher.final();
      return plaintext;
    } catch {
      return null;
    }
  }

  return {
    seal(bytes) {
      const [key] = keys();
      if (key === undefined) throw new Error("no cluster key to seal with");
      const derived = sendKeys.get(key.id) ?? deriveKey(key.secret, "datagram", salt);
      sendKeys.set(key.id, derived);
      count += 1;
      const head = Buffer.alloc(HEADER_BYTES);
      head[0] = FORMAT;
      salt.copy(head, 1);
      head.writeUIntBE(count, 1 + SALT_BYTES, COUNT_BYTES);
      const cipher = createCipheriv(CIPHER, derived, nonceOf(head.subarray(1 + SALT_BYTES)), {
        authTagLength: TAG_BYTES,
      });
      cipher.setAAD(head);
      return Buffer.concat([head, cipher.update(bytes), cipher.final(), cipher.getAuthTag()]);
    },
    open(bytes) {
      if (!isSealed(bytes)) return null;
      const senderSalt = Buffer.from(bytes.subarray(1, 1 + SALT_BYTES));
      const name = senderSalt.toString("hex");
      const known = senderKeys.get(name);
      const accepted = keys().toSorted((a, b) => Number(b.id === known?.id) - Number(a.id === known?.id));
      for (const { id, secret } of accepted) {
        const derived = known?.id === id ? known.derived : deriveKey(secret, "datagram", senderSalt);
        const plaintext = openWith(derived, bytes);
        if (plaintext === null) continue;
        if (known?.id !== id) senderKeys.set(name, { id, derived });
        const count = Buffer.from(bytes.subarray(1 + SALT_BYTES, HEADER_BYTES)).readUIntBE(0, COUNT_BYTES);
        return { seal: { key: id, run: name, count }, bytes: plaintext };
      }
      return null;
    },
  };
}

function nonceOf(count: Uint8Array): Buffer {
  const nonce = Buffer.alloc(NONCE_BYTES);
  nonce.set(count, NONCE_BYTES - COUNT_BYTES);
  return nonce;
}
