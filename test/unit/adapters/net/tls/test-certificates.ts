/** Generates test certificates with chosen dates and issuers, like those from an operator's CA. */
// oxlint-disable-next-line import/no-unassigned-import -- the library beside it asks for the global `Reflect.getMetadata`
import "reflect-metadata";
import { webcrypto } from "node:crypto";
import { BasicConstraintsExtension, X509CertificateGenerator } from "@peculiar/x509";

const CURVE = { name: "ECDSA", namedCurve: "P-256", hash: "SHA-256" };
const DAY_MS = 86_400_000;

export type TestCertificate = {
  readonly certificate: string;
  readonly key: string;
  readonly name: string;
  readonly keys: webcrypto.CryptoKeyPair;
};

export type TestCertificateOptions = {
  readonly issuer?: TestCertificate;
  /** Days from now until expiry. A negative value gives an expired certificate. */
  readonly days?: number;
  /** Days since the certificate was issued. */
  readonly age?: number;
  /** Reuses the key pair of this certificate, to produce a cross-signed one. */
  readonly sameKeyAs?: TestCertificate;
};

export async function makeCertificate(
  name: string,
  { issuer, days = 365, age = 1_000, sameKeyAs }: TestCertificateOptions = {},
): Promise<TestCertificate> {
  const keys = sameKeyAs?.keys ?? (await webcrypto.subtle.generateKey(CURVE, true, ["sign", "verify"]));
  const certificate = await X509CertificateGenerator.create({
    subject: `CN=${name}`,
    issuer: `CN=${issuer?.name ?? name}`,
    notBefore: new Date(Date.now() - age * DAY_MS),
    notAfter: new Date(Date.now() + days * DAY_MS),
    signingAlgorithm: CURVE,
    publicKey: keys.publicKey,
    signingKey: (issuer?.keys ?? keys).privateKey,
    extensions: [new BasicConstraintsExtension(issuer === undefined)],
  });
  const pkcs8 = Buffer.from(await webcrypto.subtle.exportKey("pkcs8", keys.privateKey)).toString("base64");
  return {
    certificate: `${certificate.toString("pem")}\n`,
    key: `-----BEGIN PRIVATE KEY-----\n${pkcs8}\n-----END PRIVATE KEY-----\n`,
    name,
    keys,
  };
}
