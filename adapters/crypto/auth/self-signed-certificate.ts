/**
 * Generates the self-signed certificates of a cluster's servers. Ciruela itself checks only the public key, which is
 * the cluster's, so a wrong clock cannot break a cluster. All other fields are for browsers, which reject some
 * certificates with no way to override:
 *
 *   Chrome   an empty list of extensions (RFC 5280, section 4.1)
 *   Firefox  a second certificate with the same issuer and serial number (section 4.1.2.2)
 *   Safari   no DNS name, no serverAuth usage, or a lifetime over 825 days (Apple, article 103769)
 *
 * Any host that can reach the port receives the certificate, so it must not name the cluster or the server.
 */
// oxlint-disable-next-line import/no-unassigned-import -- the library beside it asks for the global `Reflect.getMetadata`
import "reflect-metadata";
import { createPublicKey, randomBytes, webcrypto } from "node:crypto";
import {
  BasicConstraintsExtension,
  ExtendedKeyUsage,
  ExtendedKeyUsageExtension,
  SubjectAlternativeNameExtension,
  X509CertificateGenerator,
} from "@peculiar/x509";
import type { ClusterKey } from "./cluster-key.ts";

const CURVE = { name: "ECDSA", namedCurve: "P-256", hash: "SHA-256" };
/** A reserved name that no real host can have (RFC 6761, section 6.4). */
const DNS_NAME = "ciruela.invalid";
const DAY_MS = 86_400_000;
const LIFETIME_MS = 365 * DAY_MS;

export type TlsCertificate = {
  /** The certificate and its issuers, in PEM format. */
  readonly chain: string;
  readonly privateKey: string;
};

/**
 * Generates a self-signed certificate for a cluster key. `wall` is the current time in milliseconds since the Unix
 * epoch.
 */
export async function generateCertificate(key: ClusterKey, wall = Date.now()): Promise<TlsCertificate> {
  const pkcs8 = key.privateKey.export({ type: "pkcs8", format: "der" });
  const spki = createPublicKey(key.privateKey).export({ type: "spki", format: "der" });
  const { subtle } = webcrypto;
  const serial = `4${randomBytes(16).toString("hex").slice(1)}`; // Always positive and exactly 16 bytes long.
  // Start the validity period at midnight yesterday, in case a browser's clock is behind.
  const from = (Math.floor(wall / DAY_MS) - 1) * DAY_MS;
  const certificate = await X509CertificateGenerator.createSelfSigned({
    // Give each certificate a unique subject name. Browsers look up issuers by name, and would otherwise take another
    // cluster's certificate for the issuer of this one.
    name: `CN=${DNS_NAME}, OU=${serial}`,
    serialNumber: serial,
    notBefore: new Date(from),
    notAfter: new Date(from + LIFETIME_MS),
    signingAlgorithm: CURVE,
    extensions: [
      new BasicConstraintsExtension(false, undefined, true),
      new ExtendedKeyUsageExtension([ExtendedKeyUsage.serverAuth]),
      new SubjectAlternativeNameExtension([{ type: "dns", value: DNS_NAME }]),
    ],
    keys: {
      privateKey: await subtle.importKey("pkcs8", pkcs8, CURVE, false, ["sign"]),
      publicKey: await subtle.importKey("spki", spki, CURVE, true, ["verify"]),
    },
  });
  return attachPrivateKey(certificate.toString("pem"), key);
}

export function attachPrivateKey(chain: string, { privateKey }: ClusterKey): TlsCertificate {
  return { chain, privateKey: privateKey.export({ type: "pkcs8", format: "pem" }) };
}
