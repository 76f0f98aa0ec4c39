/**
 * What browsers and monitoring show to read pages of a closed cluster. Each cluster key has a token, the same on all servers. Named
 * tokens are random, and a server knows only their digests.
 */
import { createHash, randomBytes, timingSafeEqual } from "node:crypto";
import { type ClusterKey, derivedKey } from "./cluster-key.ts";

/** `pages`: all of them. `metrics`: `/metrics` alone. */
export const TOKEN_KINDS = ["pages", "metrics"] as const;
export type TokenKind = (typeof TOKEN_KINDS)[number];

export type NamedToken = {
  readonly name: string;
  readonly kind: TokenKind;
  /** `SHA256:` and 43 characters of Base64. */
  readonly digest: string;
};

const TOKEN_BYTES = 32;

export function pageToken({ secret }: ClusterKey): string {
  return derivedKey(secret, "page token").toString("base64url");
}

export function newToken(): string {
  return randomBytes(TOKEN_BYTES).toString("base64url");
}

export function digestOfToken(token: string): string {
  return `SHA256:${createHash("sha256").update(token).digest("base64").replace("=", "")}`;
}

/** Null: it opens nothing. */
export function kindOfToken(
  { keys, tokens = [] }: { readonly keys: readonly ClusterKey[]; readonly tokens?: readonly NamedToken[] },
  token: string,
): TokenKind | null {
  const shown = Buffer.from(digestOfToken(token));
  const fits = (digest: string): boolean => timingSafeEqual(Buffer.from(digest), shown);
  if (keys.some((key) => fits(digestOfToken(pageToken(key))))) return "pages";
  return tokens.find(({ digest }) => fits(digest))?.kind ?? null;
}
