/**
 * Loads a client's Ed25519 private keys from OpenSSH key files and environment variables. The client signs with every
 * key that it finds.
 */
import { existsSync, lstatSync } from "node:fs";
import { join } from "node:path";
import type { PublicKey } from "../../../kernel/signatures/public-key.ts";
import { utf16Problem } from "../../config/text-file.ts";
import { keygenCommand } from "./error-messages.ts";
import { readKeyFile } from "./piped-keys.ts";
import { type LockedKey, parsePrivateKeys } from "./private-key-parser.ts";
import { parsePublicKeys } from "./public-keys.ts";
import { quoteShellArgument } from "../../../kernel/core/base/shell-quote.ts";
import { errnoOf } from "../../process/io/os-error.ts";
import { IS_WINDOWS } from "../../process/platform.ts";
import { homeDirectoryOf } from "../../process/user-directories.ts";

/** A key that can sign, whether we hold the private key or an ssh-agent does. */
export type SigningKey = {
  readonly publicKey: PublicKey;
  /** The comment in the key file or the agent, such as `deploy@ci`. */
  readonly comment?: string;
  readonly sign: (bytes: Uint8Array) => Uint8Array | Promise<Uint8Array>;
  /**
   * Present if an ssh-agent holds the key. `isOptional` means that the user did not name it, so it is skipped if the
   * agent refuses it.
   */
  readonly agent?: { readonly isOptional: boolean };
};

/** Thrown when the ssh-agent refuses to sign. */
export class AgentRefused extends Error {
  override readonly name = "AgentRefused";
}

/** Thrown when the keys that the user named, or the keys in the default locations, are unusable. */
export class KeysWrong extends Error {
  override readonly name = "KeysWrong";
}

/** Ways to use an encrypted private key: through an ssh-agent, or by prompting for its passphrase. */
export type KeyUnlockers = {
  readonly findInAgent: (key: PublicKey) => SigningKey | undefined;
  /** True if the ssh-agent has keys that the caller can use when no other key is found. */
  readonly hasAgentKeys?: boolean;
  /**
   * Prompts for a passphrase. Returns null if there is no terminal or askpass program. More `rounds` make each attempt
   * slower.
   */
  readonly promptPassphrase: (location: string, isRetry: boolean, rounds: number) => string | null;
};

export type KeySelection = {
  /** Key files given with `-i`, in order. */
  readonly files: readonly string[];
  /** Environment variables given with `-k`, in order. */
  readonly variables: readonly string[];
};

export type FoundKeys = {
  /** The keys without duplicates, in the order in which they were found. */
  readonly keys: readonly SigningKey[];
  /** Errors in the form `location: problem: remedy`. Any error aborts the command before it connects. */
  readonly problems: readonly string[];
  readonly warnings: readonly string[];
};

export const DEFAULT_KEY_VARIABLE = "CIRUELA_KEY";
/** Default key files, relative to the home directory, in search order. */
const DEFAULT_KEY_FILES = [".ssh/id_ed25519", ".ssh/id_ciruela", ".ciruela/id_ed25519"];
const NO_UNLOCKERS: KeyUnlockers = { findInAgent: () => undefined, promptPassphrase: () => null };
const PASSPHRASE_ATTEMPTS = 3; // The same number as in ssh.
const OTHERS_MAY_READ = 0o077;

/**
 * Loads the keys that the user named, all of which must exist. If none were named, loads any keys in the default
 * locations. A default location in an inaccessible directory is an error only if there is no other key, because
 * containers and `sudo` often leave `HOME` set to the directory of another user.
 */
export function findPrivateKeys(
  choice: KeySelection,
  environment: Readonly<Record<string, string | undefined>>,
  unlockers: KeyUnlockers = NO_UNLOCKERS,
): FoundKeys {
  const found = new Map<PublicKey, SigningKey>();
  const problems: string[] = [];
  const warnings: string[] = [];
  const add = (location: string, text: string, suggestedFile: string): void => {
    const unlock = (key: LockedKey) => unlockKey(key, location, unlockers);
    const keys = parsePrivateKeys(text, suggestedFile, unlock);
    if (typeof keys === "string") problems.push(`${location}: ${keys}`);
    else for (const key of keys) if (!found.has(key.publicKey)) found.set(key.publicKey, key);
  };
  const addFile = (file: string, isExplicit: boolean): void => {
    const read = readKeyFile(file);
    if (isExplicit) {
      const fromAgent = agentKeysOf(read.kind === "missing" ? `${file}.pub` : file, unlockers);
      for (const key of fromAgent) if (!found.has(key.publicKey)) found.set(key.publicKey, key);
      if (fromAgent.length > 0) return;
    }
    if (read.kind === "missing") {
      if (isExplicit) problems.push(`${file}: no such file: create a key with \`${keygenCommand(file)}\``);
      return;
    }
    if (read.kind === "wrong") {
      problems.push(`${file}: ${read.what}: ${read.remedy}`);
      return;
    }
    // On Windows, the mode says nothing about who can read a file.
    if (!IS_WINDOWS && (read.mode & OTHERS_MAY_READ) !== 0) {
      warnings.push(
        `${file}: this key is readable by other users: run \`chmod 600 ${quoteShellArgument(file)}\``,
      );
    }
    const wide = utf16Problem(file, read.bytes);
    if (wide === null) add(file, read.bytes.toString("utf8"), file);
    else problems.push(`${file}: ${wide.what}: ${wide.remedy}`);
  };
  const addVariable = (name: string, isExplicit: boolean): void => {
    const text = environment[name];
    if (text !== undefined && isFileName(text.trim()))
      problems.push(
        `variable ${name}: contains a file name instead of a key: pass the file with -i, or use \`export ${name}="$(cat FILE)"\``,
      );
    else if (text !== undefined) add(`variable ${name}`, text, "FILE");
    else if (isExplicit)
      problems.push(`variable ${name}: not set: set it to the contents of a private key file`);
  };
  const isExplicit = choice.files.length > 0 || choice.variables.length > 0;
  if (isExplicit) {
    for (const file of choice.files) addFile(file, true);
    for (const name of choice.variables) addVariable(name, true);
  } else {
    const home = homeDirectoryOf(environment);
    addVariable(DEFAULT_KEY_VARIABLE, false);
    const files = home === null ? [] : DEFAULT_KEY_FILES.map((file) => join(home, file));
    const inaccessible = files.filter(isInInaccessibleDirectory);
    for (const file of files) if (!inaccessible.includes(file)) addFile(file, false);
    if (
      inaccessible.length > 0 &&
      found.size === 0 &&
      problems.length === 0 &&
      unlockers.hasAgentKeys !== true
    )
      problems.push(
        `${inaccessible[0]}: its directory is not accessible: check HOME and the directory's permissions, or pass a key with -i or ${DEFAULT_KEY_VARIABLE}`,
      );
  }
  return { keys: [...found.values()], problems, warnings };
}

function isInInaccessibleDirectory(file: string): boolean {
  try {
    lstatSync(file);
    return false;
  } catch (error) {
    return errnoOf(error) !== "ENOENT";
  }
}

/**
 * Returns true if the text looks like a file name, including one that the shell did not expand or that belongs to
 * another machine.
 */
function isFileName(text: string): boolean {
  if (/[\n\0]|-----/.test(text)) return false;
  return /^["']?(?:~|\.{0,2}\/|\$\{?HOME|[A-Za-z]:\\)|\.ssh\/|^id_\w+$/.test(text) || existsSync(text);
}

/** Unlocks an encrypted key: uses the ssh-agent if it holds the key, and otherwise prompts for the passphrase. */
function unlockKey(key: LockedKey, location: string, unlockers: KeyUnlockers): SigningKey | string | null {
  const fromAgent = key.publicKey === null ? undefined : unlockers.findInAgent(key.publicKey);
  if (fromAgent !== undefined) return fromAgent;
  if (key.unsupportedReason !== null) return key.unsupportedReason;
  for (let tries = 0; tries < PASSPHRASE_ATTEMPTS; tries++) {
    const passphrase = unlockers.promptPassphrase(location, tries > 0, key.rounds);
    if (passphrase === null) return tries === 0 ? null : "no passphrase was given";
    const opened = key.open(passphrase);
    if (opened !== null) return opened;
  }
  return `the passphrase was wrong ${PASSPHRASE_ATTEMPTS} times: run the command again with the correct passphrase`;
}

/** Returns the keys in a public key file for which the ssh-agent holds the private key. */
function agentKeysOf(file: string, { findInAgent }: KeyUnlockers): readonly SigningKey[] {
  const read = readKeyFile(file);
  if (read.kind === "missing" || read.kind === "wrong") return [];
  return parsePublicKeys(file, read.bytes).keys.flatMap((key) => findInAgent(key) ?? []);
}
