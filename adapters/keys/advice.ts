/** How a key is made, in commands that can be copied: none of them writes over a file that is there. */
import { existsSync } from "node:fs";
import { brief } from "../config/problem.ts";

/** A command that makes the file, or where there is one (or a public half of that name) another beside it. */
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

/** The passphrase may be right. */
export function unreadable(cipher: string): string {
  return `encrypted with ${brief(cipher)}, which ciruela cannot read: add it to an agent with \`ssh-add\`, or re-encrypt a copy with \`ssh-keygen -p -Z aes256-ctr -f COPY\``;
}

export function damaged(what: string): string {
  return `damaged (${what}): copy the file again`;
}

/** For a shell, when it needs quotes at all. */
export function quoted(text: string): string {
  return /^[A-Za-z0-9_./+:@%-]+$/.test(text) ? text : `'${text.replaceAll("'", "'\\''")}'`;
}
