/**
 * The SNI name (RFC 6066, section 3) with which a ciruela client or peer requests the certificate of one cluster key:
 * `HEX.ciruela`, where HEX is the first half of the key's fingerprint. A server with several keys can then present the
 * one that the caller knows.
 */
import type { KeyId } from "../../../kernel/boundary/security-mode.ts";

const SUFFIX = ".ciruela";
const HEX_DIGITS = 32;
/**
 * Sent by a client that knows no key yet. The server presents its first cluster key's certificate, not the operator's.
 */
export const FIRST_KEY_NAME = `first${SUFFIX}`;

export function serverNameOf(key: KeyId): string {
  const digest = Buffer.from(key.slice("SHA256:".length), "base64").toString("hex");
  return digest.slice(0, HEX_DIGITS) + SUFFIX;
}

/**
 * Returns true if the SNI name requests a cluster key. Only ciruela sends such names, and it checks only a
 * certificate's public key, not its names or dates.
 */
export function isKeyName(serverName: string): boolean {
  return serverName.endsWith(SUFFIX);
}
