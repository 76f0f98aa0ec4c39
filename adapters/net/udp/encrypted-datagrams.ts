/**
 * Encrypts (seals) and decrypts (opens) datagrams between the UDP socket and the kernel, using the server's current
 * cluster keys.
 */
import type { Event } from "../../../kernel/boundary/event.ts";
import type { Address } from "../../../kernel/core/model/ids.ts";
import { BoundedMap } from "../../process/bounded-map.ts";
import { plainBytes } from "../../process/io/buffer-to-uint8array.ts";
import type { DatagramPort } from "../../runtime/ports.ts";
import type { Keyring } from "../../crypto/auth/keyring.ts";
import { createSealer, isSealed } from "../../crypto/auth/datagram-encryption.ts";

/** Minimum interval between two reports of undecryptable datagrams from the same address. */
const REPORT_INTERVAL_MS = 1_000;
const ADDRESSES_MAX = 10_000;

export type SealedDatagrams = DatagramPort & {
  /** Converts a received datagram to a kernel event. Returns null if there is nothing to report. */
  receive(from: Address, bytes: Uint8Array): Event | null;
};

export function createSealedDatagrams(keyring: Keyring, port: DatagramPort): SealedDatagrams {
  const keys = () => (keyring.now().mode === "open" ? [] : keyring.now().keys);
  const sealer = createSealer(keys);
  const reported = new BoundedMap<number>(ADDRESSES_MAX);

  function reportUndecryptable(from: Address): Event | null {
    const now = performance.now();
    if (now - (reported.get(from) ?? -Infinity) < REPORT_INTERVAL_MS) return null;
    reported.delete(from); // Reinserting makes the map evict the oldest report first.
    reported.set(from, now);
    return { kind: "datagram_unopened", from };
  }

  return {
    receive(from, bytes) {
      if (!isSealed(bytes)) return { kind: "datagram", from, bytes };
      const opened = sealer.open(bytes);
      if (opened === null) return reportUndecryptable(from);
      return { kind: "datagram", from, bytes: plainBytes(opened.bytes), seal: opened.seal };
    },
    send(to, bytes, sealed = false) {
      if (!sealed) port.send(to, bytes);
      // If the cluster keys have just been removed, we cannot encrypt the datagram, so it is dropped.
      else if (keys().length > 0) port.send(to, sealer.seal(bytes));
    },
  };
}
