/**
 * Error messages about unusable keys. Each suggests a command that can be pasted into a shell and never overwrites an
 * existing file.
 */
import { existsSync } from "node:fs";
import { brief } from "../config/problem.ts";

/**
 * Returns an `ssh-keygen` command that creates `file`, or a numbered variant of it if `file` or its `.pub` file already
 * exists.
 */
export function makeKey(file: string): string {
  let name = file;
  for (let next = 2; existsSync(name) || existsSync(`${name}.pub`); next++) name = `${file}_${next}`;
  return `ssh-keygen -t ed25519 -N '' -f ${quoted(name)}`;
}

export const PROTECTED = "protected by a passphrase";

export function encrypted(file: string): string {
  return `${PROTECTED}: add it to an agent with \`ssh-add\`, or use -i with an unencrypted copy (\`ssh-keygen -p -N '' -f COPY\`) or a new key (\`${makeKey(`${file}_ciruela`)}\`)`;
}

export function unsupported(type: string, file: string): string {
  return `a key of type ${type}, but only ssh-ed25519 keys can sign: create one with \`${makeKey(`${file}_ed25519`)}\``;
}

/**
 * Returns the message for a key encrypted with an unsupported cipher, in which case the passphrase may well be correct.
 */
export function unreadable(cipher: string): string {
  return `encrypted with ${brief(cipher)}, which ciruela cannot read: add it to an agent with \`ssh-add\`, or re-encrypt a copy with \`ssh-keygen -p -Z aes256-ctr -f COPY\``;
}

export function damaged(what: string): string {
  return `damaged (${what}): copy the file again`;
}

/** Quotes text for a shell, unless it contains only safe characters. */
export function quoted(text: string): string {
  return /^[A-Za-z0-9_./+:@%-]+$/.test(text) ? text : `'${text.replaceAll("'", "'\\''")}'`;
}
