/**
 * Stores the self-signed certificate for the server's first cluster key. A browser remembers a security exception for
 * one exact certificate, so we keep it in the database until the key changes or it expires after a year. The file
 * contains no secret. If it cannot be saved, browsers warn again after a restart.
 */
import { X509Certificate } from "node:crypto";
import { readDatabaseFile, replaceDatabaseFile } from "../../disk/database-file.ts";
import { type TlsCertificate, generateCertificate, attachPrivateKey } from "./self-signed-certificate.ts";
import type { ClusterKey } from "../auth/cluster-key.ts";

const FILE_NAME = "certificate.pem";
/** The certificate is renewed this long before it expires, in case a browser's clock is ahead. */
const RENEW_EARLY_MS = 3_600_000;

export type CertificateStore = {
  /** Returns the certificate for a key. The same object is returned until it is renewed. */
  certificateFor(key: ClusterKey): Promise<TlsCertificate>;
  /** Returns the PEM text of the certificate that `certificateFor` last returned, or null if there is none yet. */
  currentPem(): string | null;
};

type DatedCertificate = {
  readonly key: string;
  readonly certificate: TlsCertificate;
  readonly from: number;
  readonly to: number;
};

/**
 * Creates the certificate store.
 *
 * @param db  the database directory, or null to keep the certificate only in memory
 * @param wall  returns milliseconds since the Unix epoch
 */
export function createCertificateStore(db: string | null, wall: () => number): CertificateStore {
  const saved = db === null ? "" : readSaved(db);
  let last: Promise<DatedCertificate | null> = Promise.resolve(null);
  let currentPem: string | null = null;
  let saving = Promise.resolve();

  async function renewIfNeeded(before: DatedCertificate | null, key: ClusterKey): Promise<DatedCertificate> {
    const known = before ?? parseSavedCertificate(saved, key);
    const now = wall();
    if (known?.key === key.id && known.from <= now && now < known.to - RENEW_EARLY_MS) return known;
    const { chain } = await generateCertificate(key, now);
    // Save in the background, so that no handshake waits for a disk that may be frozen.
    if (db !== null) saving = saving.then(() => replaceDatabaseFile(db, FILE_NAME, chain)).catch(() => {});
    return withValidity(new X509Certificate(chain), key);
  }

  return {
    async certificateFor(key) {
      const next = last.then((before) => renewIfNeeded(before, key));
      last = next;
      const { certificate } = await next;
      currentPem = certificate.chain;
      return certificate;
    },
    currentPem: () => currentPem,
  };
}

function withValidity(parsed: X509Certificate, key: ClusterKey): DatedCertificate {
  const [from, to] = [Date.parse(parsed.validFrom), Date.parse(parsed.validTo)];
  return { key: key.id, certificate: attachPrivateKey(parsed.toString(), key), from, to };
}

/** Parses the saved certificate. Returns null if it is corrupt or belongs to a different key. */
function parseSavedCertificate(text: string, key: ClusterKey): DatedCertificate | null {
  try {
    const parsed = new X509Certificate(text);
    return parsed.checkPrivateKey(key.privateKey) && parsed.verify(parsed.publicKey)
      ? withValidity(parsed, key)
      : null;
  } catch {
    return null;
  }
}

function readSaved(db: string): string {
  try {
    return readDatabaseFile(db, FILE_NAME);
  } catch {
    return ""; // A new certificate will be generated.
  }
}
