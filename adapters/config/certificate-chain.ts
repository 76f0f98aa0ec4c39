/**
 * Builds the chain of a TLS certificate by matching issuer names and verifying signatures. A CA file may also hold
 * unrelated certificates, such as the system trust store, or both the old and the new CA during a rotation.
 */
import type { X509Certificate } from "node:crypto";

export type Chain = {
  /** The certificate followed by all its issuers. We send them all because a client may trust any of them. */
  readonly sent: readonly X509Certificate[];
  /** One path from the certificate to a root CA. If there are several, this is the path that expires last. */
  readonly validationPath: readonly X509Certificate[];
};

/** Builds the chain of `own` from `others`, which may be in any order and may include `own`. */
export function chainOf(own: X509Certificate, others: readonly X509Certificate[]): Chain {
  const rest = new Map(others.map((each) => [each.fingerprint256, each]));
  rest.delete(own.fingerprint256);
  const sent = [own];
  for (const each of sent) {
    for (const [name, other] of rest) {
      if (!isIssuer(other, each)) continue;
      rest.delete(name);
      sent.push(other); // The outer loop will also visit this issuer.
    }
  }
  return { sent, validationPath: longestWay(own, sent) };
}

function longestWay(own: X509Certificate, all: readonly X509Certificate[]): readonly X509Certificate[] {
  const ways = new Map<X509Certificate, readonly X509Certificate[]>();
  const wayFrom = (each: X509Certificate): readonly X509Certificate[] => {
    const known = ways.get(each);
    if (known !== undefined) return known;
    ways.set(each, [each]); // Guards against a cycle of cross-signed CAs.
    const issuers = isIssuer(each, each) ? [] : all.filter((other) => isIssuer(other, each));
    const [longest = []] = issuers.map(wayFrom).toSorted((a, b) => endOf(b) - endOf(a));
    const way = [each, ...longest];
    ways.set(each, way);
    return way;
  };
  return wayFrom(own);
}

function endOf(way: readonly X509Certificate[]): number {
  return Math.min(...way.map(({ validTo }) => Date.parse(validTo)));
}

function isIssuer(issuer: X509Certificate, each: X509Certificate): boolean {
  try {
    return each.checkIssued(issuer) && each.verify(issuer.publicKey);
  } catch {
    return false; // This build of Node does not support the key type.
  }
}
