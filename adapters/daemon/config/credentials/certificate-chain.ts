/**
 * Builds the chain of a TLS certificate by matching issuer names and verifying signatures. A CA file may also hold
 * unrelated certificates, such as the system trust store, or both the old and the new CA during a rotation.
 */
import type { X509Certificate } from "node:crypto";
import { tryOr } from "../../../process/io/os-error.ts";

export type CertificateChain = {
  /** The certificate followed by all its issuers. We send them all because a client may trust any of them. */
  readonly sent: readonly X509Certificate[];
  /** One path from the certificate to a root CA. If there are several, this is the path that expires last. */
  readonly validationPath: readonly X509Certificate[];
};

/** Builds the chain of `leaf` from `others`, which may be in any order and may include `leaf`. */
export function buildCertificateChain(
  leaf: X509Certificate,
  others: readonly X509Certificate[],
): CertificateChain {
  const remaining = new Map(others.map((each) => [each.fingerprint256, each]));
  remaining.delete(leaf.fingerprint256);
  const sent = [leaf];
  for (const each of sent) {
    for (const [name, other] of remaining) {
      if (!isIssuer(other, each)) continue;
      remaining.delete(name);
      sent.push(other); // The outer loop will also visit this issuer.
    }
  }
  return { sent, validationPath: longestValidPath(leaf, sent) };
}

function longestValidPath(
  leaf: X509Certificate,
  all: readonly X509Certificate[],
): readonly X509Certificate[] {
  const paths = new Map<X509Certificate, readonly X509Certificate[]>();
  const pathFrom = (each: X509Certificate): readonly X509Certificate[] => {
    const cached = paths.get(each);
    if (cached !== undefined) return cached;
    paths.set(each, [each]); // Guards against a cycle of cross-signed CAs.
    const issuers = isIssuer(each, each) ? [] : all.filter((other) => isIssuer(other, each));
    const [longest = []] = issuers.map(pathFrom).toSorted((a, b) => expiryOf(b) - expiryOf(a));
    const path = [each, ...longest];
    paths.set(each, path);
    return path;
  };
  return pathFrom(leaf);
}

function expiryOf(path: readonly X509Certificate[]): number {
  return Math.min(...path.map(({ validTo }) => Date.parse(validTo)));
}

function isIssuer(issuer: X509Certificate, each: X509Certificate): boolean {
  // This build of Node may not support the key type.
  return tryOr(false, () => each.checkIssued(issuer) && each.verify(issuer.publicKey));
}
