/**
 * Stores the self-signed certificate for the server's first cluster key. A browser remembers a security exception for
 * one exact certificate, so we keep it in the database until the key changes or it expires after a year. The file
 * contains no secret. If it cannot be saved, browsers warn again after a restart.
 */
import { X509Certificate } from "node:crypto";
import { readOwn, replaceOwn } from "../disk/database-file.ts";
import { type Certificate, certificateOf, withKey } from "./certificate.ts";
import type { ClusterKey } from "./cluster-key.ts";

const NAME = "certificate.pem";
/** Renew this long before expiry, in case a browser's clock is ahead. */
const EARLY_MS = 3_600_000;

export type KeptCertificate = {
  /** Returns the certificate for a key. The same object is returned until it is renewed. */
  certificateFor(key: ClusterKey): Promise<Certificate>;
  /** Returns the PEM of the most recently returned certificate. */
  currentPem(): string | null;
};

type Dated = {
  readonly key: string;
  readonly certificate: Certificate;
  readonly from: number;
  readonly to: number;
};

/**
 * Creates the certificate store.
 *
 * @param db  the database directory, or null to keep the certificate only in memory
 * @param wall  returns milliseconds since the Unix epoch
 */
export function keepCertificate(db: string | null, wall: () => number): KeptCertificate {
  const saved = db === null ? "" : readSaved(db);
  let last: Promise<Dated | null> = Promise.resolve(null);
  let shown: string | null = null;
  let saving = Promise.resolve();

  async function renewed(before: Dated | null, key: ClusterKey): Promise<Dated> {
    const known = before ?? savedFor(saved, key);
    const now = wall();
    if (known?.key === key.id && known.from <= now && now < known.to - EARLY_MS) return known;
    const { chain } = await certificateOf(key, now);
    // Save in the background, so that no handshake waits for a disk that may be frozen.
    if (db !== null) saving = saving.then(() => replaceOwn(db, NAME, chain)).catch(() => {});
    return datedOf(new X509Certificate(chain), key);
  }

  return {
    async certificateFor(key) {
      const next = last.then((before) => renewed(before, key));
      last = next;
      const { certificate } = await next;
      shown = certificate.chain;
      return certificate;
    },
    currentPem: () => shown,
  };
}

function datedOf(own: X509Certificate, key: ClusterKey): Dated {
  const [from, to] = [Date.parse(own.validFrom), Date.parse(own.validTo)];
  return { key: key.id, certificate: withKey(own.toString(), key), from, to };
}

/** Parses the saved certificate. Returns null if it is corrupt or belongs to a different key. */
function savedFor(text: string, key: ClusterKey): Dated | null {
  try {
    const own = new X509Certificate(text);
    return own.checkPrivateKey(key.privateKey) && own.verify(own.publicKey) ? datedOf(own, key) : null;
  } catch {
    return null;
  }
}

function readSaved(db: string): string {
  try {
    return readOwn(db, NAME);
  } catch {
    return ""; // A new certificate will be generated.
  }
}
