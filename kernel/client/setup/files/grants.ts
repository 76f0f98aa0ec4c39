/**
 * A grant is one line that gives access: a deploy key, a token or a peer. Revocations name grants instead of replacing
 * files, so that they apply to a server in any state and can never add access.
 */
import type { Formats } from "./formats.ts";
import { appendLines, type Files, isCredentialFile, normaliseText } from "./managed-files.ts";

/** `FILE ID`, where the ID is a key's fingerprint, a token's digest or a peer's address. */
export type Grant = string;

export const PEERS_NAME = "peers.txt";
export const TOKENS_NAME = "page-tokens.txt";
export const peerGrantOf = (address: string): Grant => `${PEERS_NAME} ${address}`;
export const fileOf = (grant: Grant): string => grant.slice(0, grant.lastIndexOf(" "));
export const idOf = (grant: Grant): string => grant.slice(grant.lastIndexOf(" ") + 1);
export const isRetired = (grant: Grant): boolean => grant.startsWith("retired-keys/");

/** Returns each grant with its line. */
export function grantsOf(files: Files, formats: Formats): ReadonlyMap<Grant, string> {
  const grants = new Map<Grant, string>();
  for (const [name, text] of files)
    for (const line of isCredentialFile(name) || name === PEERS_NAME ? text.split("\n") : []) {
      const parsed = formats.parseGrant(name, line);
      if (parsed !== null) grants.set(`${name} ${parsed.id}`, line);
    }
  return grants;
}

export function describeGrant(grant: Grant, line: string, formats: Formats): string {
  return formats.parseGrant(fileOf(grant), line)?.label ?? grant;
}

/** Removes the lines of the grants. Invalid lines become comments, because a server ignores an invalid key file. */
export function withoutGrants(files: Files, grants: readonly Grant[], formats: Formats): Files {
  const result = new Map(files);
  for (const [name, text] of files) {
    if (!grants.some((each) => fileOf(each) === name)) continue;
    const lines = text.split("\n").flatMap((line) => {
      const parsed = formats.parseGrant(name, line);
      if (parsed !== null) return grants.includes(`${name} ${parsed.id}`) ? [] : [line];
      const clean = line.replaceAll("\0", "");
      return [/^[ \t]*(?:#|$)/.test(clean) ? clean : `# ${clean}`];
    });
    result.set(name, lines.join("\n"));
  }
  return result;
}

/** Returns the text of a `peers.txt` that also lists the addresses. */
export function withPeers(text: string, addresses: readonly string[], formats: Formats): string {
  const listed = grantsOf(new Map([[PEERS_NAME, normaliseText(text)]]), formats);
  return appendLines(
    text,
    addresses.filter((each) => !listed.has(peerGrantOf(each))),
  );
}
