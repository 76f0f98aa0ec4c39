/**
 * A grant is one line that gives access: a deploy key, a token or a peer. Revocations name grants instead of replacing
 * files, so that they apply to a server in any state and can never add access.
 */
import { parsePublicKeys, printFingerprint } from "../../../crypto/ssh-keys/public-keys.ts";
import { PAGE_TOKENS_FILE, parseTokens } from "../../../daemon/config/credentials/tokens-file.ts";
import { peersIn } from "../host-state.ts";
import { type Files, isCredentialFile } from "./managed-files.ts";

/** `FILE ID`, where the ID is a key's fingerprint, a token's digest or a peer's address. */
export type Grant = string;

export const PEERS_NAME = "peers.txt";
export const peerGrantOf = (address: string): Grant => `${PEERS_NAME} ${address}`;
export const fileOf = (grant: Grant): string => grant.slice(0, grant.lastIndexOf(" "));
export const idOf = (grant: Grant): string => grant.slice(grant.lastIndexOf(" ") + 1);
export const isRetired = (grant: Grant): boolean => grant.startsWith("retired-keys/");

function parseLine(name: string, line: string): { readonly id: string; readonly label: string } | undefined {
  const bytes = Buffer.from(line);
  if (name === PEERS_NAME) return peersIn(bytes).map((id) => ({ id, label: `the server ${id}` }))[0];
  if (name === PAGE_TOKENS_FILE)
    return parseTokens(name, bytes).tokens.map((each) => ({
      id: each.digest,
      label: `the token ${each.name}`,
    }))[0];
  const { keys, ending, comments } = parsePublicKeys(name, bytes);
  const key = keys[0] ?? ending[0]?.key;
  if (key === undefined) return undefined;
  const id = printFingerprint(key);
  return { id, label: `the key ${id}${comments.has(key) ? ` (${comments.get(key)})` : ""} in ${name}` };
}

/** Returns each grant with its line. */
export function grantsOf(files: Files): ReadonlyMap<Grant, string> {
  const grants = new Map<Grant, string>();
  for (const [name, text] of files)
    for (const line of isCredentialFile(name) || name === PEERS_NAME ? text.split("\n") : []) {
      const parsed = parseLine(name, line);
      if (parsed !== undefined) grants.set(`${name} ${parsed.id}`, line);
    }
  return grants;
}

export function describeGrant(grant: Grant, line = ""): string {
  return parseLine(fileOf(grant), line)?.label ?? grant;
}

/** Removes the lines of the grants. Invalid lines become comments, because a server ignores an invalid key file. */
export function withoutGrants(files: Files, grants: readonly Grant[]): Files {
  const result = new Map(files);
  for (const [name, text] of files) {
    if (!grants.some((each) => fileOf(each) === name)) continue;
    const lines = text.split("\n").flatMap((line) => {
      const parsed = parseLine(name, line);
      if (parsed !== undefined) return grants.includes(`${name} ${parsed.id}`) ? [] : [line];
      const clean = line.replaceAll("\0", "");
      return [/^[ \t]*(?:#|$)/.test(clean) ? clean : `# ${clean}`];
    });
    result.set(name, lines.join("\n"));
  }
  return result;
}
