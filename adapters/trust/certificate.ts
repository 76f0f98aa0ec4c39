/**
 * Certificates that servers of a cluster make themselves. Programs of ciruela look at the public key alone, which is the cluster's,
 * so a wrong clock ends no cluster. All other fields are for browsers, which refuse some certificates without a way to go on:
 *
 *   Chrome   one with an empty list of extensions (RFC 5280, section 4.1)
 *   Firefox  a second one with the same issuer and serial number (section 4.1.2.2)
 *   Safari   one without a DNS name or the usage serverAuth, or for more than 825 days (Apple, article 103769)
 *
 * Any host that reaches the port gets the certificate, so it has no name of the cluster or the server.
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
/** No host has this name (RFC 6761, section 6.4). */
const DNS_NAME = "ciruela.invalid";
const DAY_MS = 86_400_000;
const LIFE_MS = 365 * DAY_MS;

export type Certificate = {
  /** PEM, with those that issued it. */
  readonly chain: string;
  readonly privateKey: string;
};

/** @param wall  milliseconds since 1970 */
export async function certificateOf(key: ClusterKey, wall = Date.now()): Promise<Certificate> {
  const pkcs8 = key.privateKey.export({ type: "pkcs8", format: "der" });
  const spki = createPublicKey(key.privateKey).export({ type: "spki", format: "der" });
  const { subtle } = webcrypto;
  const serial = `4${randomBytes(16).toString("hex").slice(1)}`; // positive, and always of 16 bytes
  // Yesterday's midnight: the clock of a browser may be behind.
  const from = (Math.floor(wall / DAY_MS) - 1) * DAY_MS;
  const certificate = await X509CertificateGenerator.createSelfSigned({
    // Browsers search issuers by name, and would take the certificate of another cluster for the issuer of this one.
    name: `CN=${DNS_NAME}, OU=${serial}`,
    serialNumber: serial,
    notBefore: new Date(from),
    notAfter: new Date(from + LIFE_MS),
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
  return withKey(certificate.toString("pem"), key);
}

export function withKey(chain: string, { privateKey }: ClusterKey): Certificate {
  return { chain, privateKey: privateKey.export({ type: "pkcs8", format: "pem" }).toString() };
}
