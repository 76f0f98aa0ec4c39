/**
 * The certificate that a server makes for its first cluster key. A browser remembers its user's consent for exactly one certificate,
 * so it stays in the database until the key changes or its year ends. The file has no secret. If the disk does not take it, browsers
 * warn again after a restart.
 */
import { X509Certificate } from "node:crypto";
import { readOwn, replaceOwn } from "../disk/database-file.ts";
import { type Certificate, certificateOf, withKey } from "./certificate.ts";
import type { ClusterKey } from "./cluster-key.ts";

const NAME = "certificate.pem";
/** The next one is made so long before the end: the clock of a browser may be ahead. */
const EARLY_MS = 3_600_000;

export type KeptCertificate = {
  /** The same object as long as the certificate stays. */
  of(key: ClusterKey): Promise<Certificate>;
  /** PEM of the one that was given last. */
  shown(): string | null;
};

type Dated = {
  readonly key: string;
  readonly certificate: Certificate;
  readonly from: number;
  readonly to: number;
};

/**
 * @param db  the folder of the database; null keeps the certificate in memory alone
 * @param wall  milliseconds since 1970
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
    // No session waits for the disk, which may be frozen.
    if (db !== null) saving = saving.then(() => replaceOwn(db, NAME, chain)).catch(() => {});
    return datedOf(new X509Certificate(chain), key);
  }

  return {
    async of(key) {
      const next = last.then((before) => renewed(before, key));
      last = next;
      const { certificate } = await next;
      shown = certificate.chain;
      return certificate;
    },
    shown: () => shown,
  };
}

function datedOf(own: X509Certificate, key: ClusterKey): Dated {
  const [from, to] = [Date.parse(own.validFrom), Date.parse(own.validTo)];
  return { key: key.id, certificate: withKey(own.toString(), key), from, to };
}

/** Null for a text that is damaged, or has the certificate of another key. */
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
    return ""; // a new one is made
  }
}
