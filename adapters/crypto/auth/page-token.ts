/**
 * Bearer tokens with which browsers and monitoring systems read the status pages of a closed cluster. Each cluster key
 * has a derived token, which is the same on all servers. Named tokens are random, and servers store only their digests.
 */
import { createHash, randomBytes, timingSafeEqual } from "node:crypto";
import { type ClusterKey, deriveKey } from "./cluster-key.ts";

/** A `pages` token grants access to all status pages, and a `metrics` token only to `/metrics`. */
export const TOKEN_KINDS = ["pages", "metrics"] as const;
export type TokenKind = (typeof TOKEN_KINDS)[number];

export type NamedToken = {
  readonly name: string;
  readonly kind: TokenKind;
  /** The token's hash: `SHA256:` followed by 43 Base64 characters. */
  readonly digest: string;
};

const TOKEN_BYTES = 32;

export function derivePageToken({ secret }: ClusterKey): string {
  return deriveKey(secret, "page token").toString("base64url");
}

export function newToken(): string {
  return randomBytes(TOKEN_BYTES).toString("base64url");
}

export function digestOfToken(token: string): string {
  return `SHA256:${createHash("sha256").update(token).digest("base64").replace("=", "")}`;
}

/** Returns the kind of access that a token grants, or null if the token is unknown. */
export function kindOfToken(
  { keys, tokens = [] }: { readonly keys: readonly ClusterKey[]; readonly tokens?: readonly NamedToken[] },
  token: string,
): TokenKind | null {
  const presented = Buffer.from(digestOfToken(token));
  const matches = (digest: string): boolean => timingSafeEqual(Buffer.from(digest), presented);
  if (keys.some((key) => matches(digestOfToken(derivePageToken(key))))) return "pages";
  return tokens.find(({ digest }) => matches(digest))?.kind ?? null;
}
