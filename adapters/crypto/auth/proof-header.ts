/**
 * Builds and parses the `ciruela-proof` request header, which proves possession of a key within a TLS session:
 *
 *   cluster FINGERPRINT MAC              the sender holds this cluster key
 *   ssh-ed25519 KEY SIGNATURE[, ...]     the user holds these SSH keys
 *
 * Both forms are computed over the session's exported keying material (RFC 8446, section 7.5), which is unique to the
 * session and which the other side cannot choose. A proof therefore cannot be replayed, and can never double as an
 * upload signature.
 */
import { createHmac, timingSafeEqual } from "node:crypto";
import type { TLSSocket } from "node:tls";
import type { PublicKey } from "../../../kernel/signatures/public-key.ts";
import type { KeyId } from "../../../kernel/boundary/security-mode.ts";
import { type ClusterKey, deriveKey } from "./cluster-key.ts";

export const PROOF_HEADER = "ciruela-proof";
const EXPORTER_LABEL = "EXPORTER-ciruela-proof";
const MATERIAL_BYTES = 32;
/**
 * Every signed proof starts with this prefix and no signed upload does, so a signature for one cannot be reused as the
 * other.
 */
const PREFIX = Buffer.from("ciruela proof of a client 1\n");
export const PROOF_SIGNATURES_MAX = 16;
const HEADER_LENGTH_MAX = 4_096;
const CLUSTER_PROOF = /^cluster (SHA256:[A-Za-z0-9+/]{43}) ([A-Za-z0-9+/]{43}=)$/;
const SSH_PROOF = /^ssh-ed25519 ([A-Za-z0-9+/]{43}=) ([A-Za-z0-9+/]{86}==)$/;

export type ClaimedProof =
  | { readonly by: "cluster"; readonly key: KeyId; readonly mac: Buffer }
  | { readonly by: "user"; readonly signatures: readonly ClaimedSignature[] };
export type ClaimedSignature = { readonly publicKey: Buffer; readonly signature: Buffer };

export function keyingMaterialOf(socket: TLSSocket): Buffer {
  return socket.exportKeyingMaterial(MATERIAL_BYTES, EXPORTER_LABEL, Buffer.alloc(0));
}

export function clusterProof(key: ClusterKey, material: Uint8Array): string {
  return `cluster ${key.id} ${macOf(key, material).toString("base64")}`;
}

/** Returns the bytes that a client signs with the user's SSH keys to authenticate one TLS session. */
export function proofPayload(material: Uint8Array): Uint8Array {
  return Buffer.concat([PREFIX, material]);
}

export function userProof(
  signatures: readonly { readonly publicKey: PublicKey; readonly signature: Uint8Array }[],
): string {
  return signatures
    .slice(0, PROOF_SIGNATURES_MAX)
    .map(({ publicKey, signature }) => {
      const key = Buffer.from(publicKey, "hex").toString("base64");
      return `ssh-ed25519 ${key} ${Buffer.from(signature).toString("base64")}`;
    })
    .join(", ");
}

/** Parses the `ciruela-proof` header without verifying it. Returns null if the header is missing or malformed. */
export function parseProof(text: string | undefined): ClaimedProof | null {
  if (text === undefined || text.length > HEADER_LENGTH_MAX) return null;
  const [, key, mac] = CLUSTER_PROOF.exec(text) ?? [];
  if (key !== undefined && mac !== undefined)
    return { by: "cluster", key: key as KeyId, mac: Buffer.from(mac, "base64") };
  const parts = text.split(", ", PROOF_SIGNATURES_MAX + 1).map((part) => SSH_PROOF.exec(part));
  if (parts.length > PROOF_SIGNATURES_MAX || parts.includes(null)) return null;
  const signatures = parts.map((found) => ({
    publicKey: Buffer.from(found?.[1] ?? "", "base64"),
    signature: Buffer.from(found?.[2] ?? "", "base64"),
  }));
  return { by: "user", signatures };
}

export function verifyClusterMac(key: ClusterKey, material: Uint8Array, mac: Buffer): boolean {
  return timingSafeEqual(macOf(key, material), mac);
}

function macOf({ secret }: ClusterKey, material: Uint8Array): Buffer {
  return createHmac("sha256", deriveKey(secret, "connection")).update(material).digest();
}
