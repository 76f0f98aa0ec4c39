/**
 * Error messages about unusable keys. Each suggests a command that can be pasted into a shell and never overwrites an
 * existing file.
 */
import { existsSync } from "node:fs";
import { truncateMessage } from "../../config/config-problem.ts";
import { quoteShellArgument } from "../../../kernel/core/base/shell-quote.ts";
import { IS_WINDOWS } from "../../process/platform.ts";

/**
 * Returns an `ssh-keygen` command that creates `file`, or a numbered variant of it if `file` or its `.pub` file already
 * exists.
 */
export function keygenCommand(file: string): string {
  let name = file;
  for (let next = 2; existsSync(name) || existsSync(`${name}.pub`); next++) name = `${file}_${next}`;
  // No spelling of an empty argument works in both cmd.exe and PowerShell, so let ssh-keygen prompt there.
  if (IS_WINDOWS) return `ssh-keygen -t ed25519 -f "${name}"`;
  return `ssh-keygen -t ed25519 -N '' -f ${quoteShellArgument(name)}`;
}

export const PASSPHRASE_PROTECTED = "protected by a passphrase";

export function encryptedKeyMessage(file: string): string {
  return `${PASSPHRASE_PROTECTED}: add it to an agent with \`ssh-add\`, or use -i with an unencrypted copy (\`ssh-keygen -p -N '' -f COPY\`) or a new key (\`${keygenCommand(`${file}_ciruela`)}\`)`;
}

export function unsupportedKeyTypeMessage(type: string, file: string): string {
  return `a key of type ${type}, but only ssh-ed25519 keys can sign: create one with \`${keygenCommand(`${file}_ed25519`)}\``;
}

/**
 * Returns the message for a key encrypted with an unsupported cipher, in which case the passphrase may well be correct.
 */
export function unsupportedCipherMessage(cipher: string): string {
  return `encrypted with ${truncateMessage(cipher)}, which ciruela cannot read: add it to an agent with \`ssh-add\`, or re-encrypt a copy with \`ssh-keygen -p -Z aes256-ctr -f COPY\``;
}

export function damagedKeyMessage(detail: string): string {
  return `damaged (${detail}): copy the file again`;
}
