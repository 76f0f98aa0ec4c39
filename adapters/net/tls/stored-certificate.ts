/**
 * Stores the self-signed certificate for the server's first cluster key. A browser remembers a security exception for
 * one exact certificate, so we keep it in the database until the key changes or it nears its expiry after a year. The file
 * contains no secret. If it cannot be saved, browsers warn again after a restart.
 */
import { X509Certificate } from "node:crypto";
import { readDatabaseFile, replaceDatabaseFile } from "../../disk/database-file.ts";
import {
  type TlsCertificate,
  generateCertificate,
  attachPrivateKey,
} from "../../crypto/auth/self-signed-certificate.ts";
import type { ClusterKey } from "../../crypto/auth/cluster-key.ts";
import { tryOr } from "../../process/io/os-error.ts";
import { authorityPemOf } from "./cluster-authority.ts";

const FILE_NAME = "certificate.pem";
const AUTHORITY_FILE_NAME = "authority.pem";
/** The certificate is renewed this long before it expires, in case a browser's clock is ahead. */
const RENEW_EARLY_MS = 3_600_000;
/**
 * Each certificate is renewed up to this much earlier, depending on its random serial number. Otherwise servers that were
 * set up on one day would all stop matching the `ca_file` of Prometheus at once. Its alert rule must fire before that.
 */
const RENEW_SPREAD_MS = 14 * 86_400_000;

export type CertificateStore = {
  /** Returns the certificate for a key. The same object is returned until it is renewed. */
  certificateFor(key: ClusterKey): Promise<TlsCertificate>;
  /** Returns the PEM text of the certificate that `certificateFor` last returned, or null if there is none yet. */
  currentPem(): string | null;
  /** Writes the authorities of the keys to a file for the operator to copy. The server never reads it, so this ignores errors. */
  saveAuthorities(keys: readonly ClusterKey[]): Promise<void>;
};

type DatedCertificate = {
  readonly key: string;
  readonly certificate: TlsCertificate;
  readonly from: number;
  readonly renewAt: number;
};

/**
 * Creates the certificate store.
 *
 * @param db  the database directory, or null to keep the certificate only in memory
 * @param wall  returns milliseconds since the Unix epoch
 */
export function createCertificateStore(db: string | null, wall: () => number): CertificateStore {
  // If the file is unreadable, a new certificate is generated.
  let saved = db === null ? "" : tryOr("", () => readDatabaseFile(db, FILE_NAME));
  let last: Promise<DatedCertificate | null> = Promise.resolve(null);
  let currentPem: string | null = null;
  let saving = Promise.resolve();

  async function renewIfNeeded(before: DatedCertificate | null, key: ClusterKey): Promise<DatedCertificate> {
    const known = before ?? parseSavedCertificate(saved, key);
    const now = wall();
    const isValid = known?.key === key.id && known.from <= now && now < known.renewAt;
    const current = isValid
      ? known
      : withValidity(new X509Certificate((await generateCertificate(key, now)).chain), key);
    const { chain } = current.certificate;
    // Save in the background, so that no handshake waits for a disk that may be frozen. This also adds the final newline
    // that earlier releases omitted, without which the files of several servers cannot be concatenated.
    if (db !== null && chain !== saved)
      saving = saving.then(() => replaceDatabaseFile(db, FILE_NAME, chain)).catch(() => {});
    saved = chain;
    return current;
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
    async saveAuthorities(keys) {
      if (db === null) return;
      saving = saving
        .then(() => Promise.all(keys.map(authorityPemOf)))
        .then((authorities) => replaceDatabaseFile(db, AUTHORITY_FILE_NAME, authorities.join("")))
        .catch(() => {});
      await saving;
    },
  };
}

function withValidity(parsed: X509Certificate, key: ClusterKey): DatedCertificate {
  const [from, to] = [Date.parse(parsed.validFrom), Date.parse(parsed.validTo)];
  const share = Number.parseInt(parsed.serialNumber.slice(-6), 16) / 16 ** 6;
  const renewAt = to - RENEW_EARLY_MS - share * RENEW_SPREAD_MS;
  return { key: key.id, certificate: attachPrivateKey(parsed.toString(), key), from, renewAt };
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
