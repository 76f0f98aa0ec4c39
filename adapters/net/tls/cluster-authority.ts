/**
 * The certificate authority of a cluster key, for programs such as Prometheus that cannot pin a public key. A server
 * presents this chain only for the SNI name `AUTHORITY_SERVER_NAME`, because browsers and scrapes may have pinned its
 * self-signed certificate.
 *
 *   authority of each key in `cluster.key` -> one cross-signed intermediate -> server certificate
 *
 * Prometheus therefore needs only the authority of either key during a rotation. OpenSSL does not backtrack, so it needs
 * that of the first key. The keys below the authorities must be random: if one were derived from the old cluster key, its
 * thief could replay the new authority's signature for ever.
 *
 * Operators keep copies of an authority, so its name and key are frozen. Nothing expires, because every server holds the
 * authority's own key: only a rotation can revoke a server.
 */
// oxlint-disable-next-line import/no-unassigned-import -- the library beside it asks for the global `Reflect.getMetadata`
import "reflect-metadata";
import {
  createHash,
  createPrivateKey,
  createPublicKey,
  generateKeyPairSync,
  type KeyObject,
  sign,
} from "node:crypto";
import {
  AuthorityKeyIdentifierExtension,
  BasicConstraintsExtension,
  ExtendedKeyUsage,
  ExtendedKeyUsageExtension,
  Extension,
  KeyUsageFlags,
  KeyUsagesExtension,
  SubjectAlternativeNameExtension,
  SubjectKeyIdentifierExtension,
  X509CertificateGenerator,
} from "@peculiar/x509";
import { type ClusterKey, deriveKey } from "../../crypto/auth/cluster-key.ts";
import type { TlsCertificate } from "../../crypto/auth/self-signed-certificate.ts";

/** A reserved name that no real host can have (RFC 6761, section 6.4). */
export const AUTHORITY_SERVER_NAME = "cluster.ciruela.invalid";

/** Precedes the seed in the PKCS #8 encoding of an Ed25519 key (RFC 8410, section 7). */
const PKCS8_PREFIX = Buffer.from("302e020100300506032b657004220420", "hex");
/** RFC 5280, section 4.1.2.5. */
const NO_EXPIRY = new Date("9999-12-31T23:59:59Z");
const NAME_CONSTRAINTS_OID = "2.5.29.30";

/** The subject or issuer of a certificate. */
type Identity = {
  readonly name: string;
  readonly keyId: string;
  readonly publicKey: Uint8Array<ArrayBuffer>;
  readonly privateKey: KeyObject;
};

/** Returns the public certificate of a key's authority. Ed25519 is deterministic, so a key always yields the same text. */
export function authorityPemOf(key: ClusterKey): Promise<string> {
  const authority = authorityOf(key);
  return issueCertificate(authority, authority, [...issuerExtensions(), nameConstraints()]);
}

/** Generates a server certificate that verifies under the authority of any one of `keys`. */
export async function issueServerCertificate(keys: readonly ClusterKey[]): Promise<TlsCertificate> {
  const intermediate = identityOf("intermediate", generateKeyPairSync("ed25519").privateKey);
  // With any other type of key, OpenSSL would keep the default certificate beside this one, and prefer it.
  const server = identityOf("server", generateKeyPairSync("ec", { namedCurve: "P-256" }).privateKey);
  const chain = await Promise.all([
    issueCertificate(server, intermediate, [
      new BasicConstraintsExtension(false, undefined, true),
      new SubjectAlternativeNameExtension([{ type: "dns", value: AUTHORITY_SERVER_NAME }]),
    ]),
    ...keys.map((key) => issueCertificate(intermediate, authorityOf(key), issuerExtensions())),
  ]);
  return {
    chain: chain.join(""),
    privateKey: server.privateKey.export({ type: "pkcs8", format: "pem" }),
  };
}

function authorityOf({ secret }: ClusterKey): Identity {
  const key = Buffer.concat([PKCS8_PREFIX, deriveKey(secret, "authority")]);
  return identityOf("authority", createPrivateKey({ key, format: "der", type: "pkcs8" }));
}

function identityOf(role: string, privateKey: KeyObject): Identity {
  const publicKey = new Uint8Array(createPublicKey(privateKey).export({ type: "spki", format: "der" }));
  const keyId = createHash("sha256").update(publicKey).digest("hex").slice(0, 32);
  return { name: `CN=Ciruela ${role} ${keyId}`, keyId, publicKey, privateKey };
}

function issuerExtensions(): readonly Extension[] {
  return [
    new BasicConstraintsExtension(true, undefined, true),
    new KeyUsagesExtension(KeyUsageFlags.keyCertSign, true),
  ];
}

/** Permits only our name and no IP address, so that trusting a cluster does not let it impersonate other hosts. */
function nameConstraints(): Extension {
  // The tags are those of RFC 5280, section 4.2.1.10. Every value is short enough for a one-byte length.
  const [sequence, permitted, excluded, dnsName, ipRange] = [0x30, 0xa0, 0xa1, 0x82, 0x87];
  const encode = (tag: number, ...parts: readonly Uint8Array[]) => {
    const content = Buffer.concat(parts);
    return Uint8Array.of(tag, content.length, ...content);
  };
  const ownName = encode(sequence, encode(dnsName, Buffer.from(AUTHORITY_SERVER_NAME)));
  const allAddresses = [8, 32].map((bytes) => encode(sequence, encode(ipRange, Buffer.alloc(bytes))));
  return new Extension(
    NAME_CONSTRAINTS_OID,
    true,
    encode(sequence, encode(permitted, ownName), encode(excluded, ...allAddresses)),
  );
}

async function issueCertificate(
  subject: Identity,
  issuer: Identity,
  extensions: readonly Extension[],
): Promise<string> {
  const fields = {
    subject: subject.name,
    issuer: issuer.name,
    serialNumber: `01${subject.keyId}`,
    notBefore: new Date(0),
    notAfter: NO_EXPIRY,
    publicKey: subject.publicKey,
    signingAlgorithm: { name: "Ed25519" },
    extensions: [
      ...extensions,
      new ExtendedKeyUsageExtension([ExtendedKeyUsage.serverAuth]),
      new SubjectKeyIdentifierExtension(subject.keyId),
      new AuthorityKeyIdentifierExtension(issuer.keyId),
    ],
  };
  // The library would sign with Web Crypto, whose Ed25519 prints a warning in some supported versions of Node.js.
  const unsigned = await X509CertificateGenerator.create({ ...fields, signature: new Uint8Array(1) });
  const signature = new Uint8Array(
    sign(null, signedPartOf(Buffer.from(unsigned.rawData)), issuer.privateKey),
  );
  return `${(await X509CertificateGenerator.create({ ...fields, signature })).toString("pem")}\n`;
}

/** Returns a certificate's first element. Both are longer than 255 bytes, so each has a header of four bytes. */
function signedPartOf(der: Buffer): Buffer {
  return der.subarray(4, 8 + der.readUInt16BE(6));
}
