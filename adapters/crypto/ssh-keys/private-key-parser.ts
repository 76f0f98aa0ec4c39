/** Parses the text of a private key file into usable keys, passphrase-protected keys, or an error message. */
import { createPrivateKey, createPublicKey, type KeyObject, sign } from "node:crypto";
import { type PublicKey, parsePublicKey } from "../../../kernel/signatures/public-key.ts";
import { quoteForMessage } from "../../config/config-problem.ts";
import { errnoOf } from "../../process/io/os-error.ts";
import {
  damagedKeyMessage,
  encryptedKeyMessage,
  keygenCommand,
  unsupportedCipherMessage,
  unsupportedKeyTypeMessage,
} from "./error-messages.ts";
import { canDecrypt, type OpenSshKey, parseOpenSsh, extractSeed } from "./openssh-key-format.ts";
import { pkcs8Of } from "./generate-key-pair.ts";
import { decodeKeyBlob } from "./public-keys.ts";

export type PrivateKey = {
  readonly publicKey: PublicKey;
  readonly comment?: string;
  /** Returns a raw 64-byte Ed25519 signature. */
  readonly sign: (bytes: Uint8Array) => Uint8Array;
};

/** A private key that is encrypted with a passphrase. */
export type LockedKey = {
  /** The public key, or null if this file format encrypts the public key as well. */
  readonly publicKey: PublicKey | null;
  /** Number of key derivation rounds, or 0 if unknown. */
  readonly rounds: number;
  /** Error message if we cannot decrypt this key with any passphrase, otherwise null. */
  readonly unsupportedReason: string | null;
  /** Decrypts the key. Returns null for a wrong passphrase, and an error message with a remedy for an unusable key. */
  readonly open: (passphrase: string) => PrivateKey | string | null;
};

/** Matches an ordinary PEM label, such as `RSA PRIVATE KEY`. Error messages put any other label in quotes. */
const PLAIN_LABEL = /^[A-Z0-9 ]{1,40}$/;
const PEM_BLOCKS = /-----BEGIN [^\n]*?-----[\s\S]*?(?:-----END [^\n]*?-----|$(?![\s\S]))/g;
/** Base64 of the OpenSSH magic string. It identifies a key whose BEGIN and END lines are missing. */
const OPENSSH_MAGIC_BASE64 = "b3BlbnNzaC1rZXktdjEA";
/** OpenSSL's error code for an unsupported algorithm. */
const UNSUPPORTED_CIPHER_CODE = "ERR_OSSL_EVP_UNSUPPORTED";

/**
 * Returns all private keys in `text`, or an error message in the form `problem: remedy`.
 *
 * @param file    path to use in suggested commands
 * @param unlock  unlocks an encrypted key; returns the key, an error message, or null if no passphrase is available
 */
export function parsePrivateKeys<Locked = never>(
  text: string,
  file: string,
  unlock: (key: LockedKey) => Locked | string | null = () => null,
): readonly (PrivateKey | Locked)[] | string {
  if (text.trim() === "")
    return `empty: put an OpenSSH private key here, or create one with \`${keygenCommand(file)}\``;
  if (!text.includes("\n") && text.includes("\\n")) {
    return 'newlines are escaped as "\\n": use real newlines, as in `export VARIABLE="$(cat FILE)"`';
  }
  if (!text.trim().includes("\n") && text.includes("-----END "))
    return 'the key is on a single line: preserve its newlines, as in `export VARIABLE="$(cat FILE)"`';
  const blocks = text.match(PEM_BLOCKS);
  if (blocks === null) {
    const inner = Buffer.from(text, "base64").toString("latin1");
    // CI secrets are often stored base64-encoded.
    if (inner.startsWith("-----BEGIN ")) return parsePrivateKeys(inner, file, unlock);
    if (text.trimStart().startsWith(OPENSSH_MAGIC_BASE64))
      return "the BEGIN and END lines are missing: copy the whole file";
    return /^(?:ssh|ecdsa|sk)-\S+ /.test(text.trimStart())
      ? "this is a public key: use the file without .pub, or add that file to an agent with `ssh-add`"
      : `not a private key: create one with \`${keygenCommand(file)}\``;
  }
  const keys: (PrivateKey | Locked)[] = [];
  for (const block of blocks) {
    const key = parseBlock(block, file);
    const parsed =
      typeof key === "object" && "open" in key ? (unlock(key) ?? encryptedKeyMessage(file)) : key;
    if (typeof parsed === "string") return parsed;
    keys.push(parsed);
  }
  return keys;
}

function parseBlock(block: string, file: string): PrivateKey | LockedKey | string {
  const label = /-----BEGIN ([^\n]*?)-----/.exec(block)?.[1] ?? "";
  if (!block.includes("-----END ")) return "truncated before the END line: copy the whole file";
  if (label.endsWith("PUBLIC KEY")) return "this is a public key: use the private key";
  switch (label) {
    case "OPENSSH PRIVATE KEY":
      return fromOpenSsh(parseOpenSsh(block), file);
    case "PRIVATE KEY":
      return fromPkcs8(block, file) ?? damagedKeyMessage("it is not a PKCS#8 key");
    case "ENCRYPTED PRIVATE KEY":
      return {
        publicKey: null,
        rounds: 0,
        unsupportedReason: null,
        open: (passphrase) => fromPkcs8(block, file, passphrase),
      };
    case "RSA PRIVATE KEY":
      return unsupportedKeyTypeMessage("ssh-rsa", file);
    default:
      return unsupportedKeyTypeMessage(PLAIN_LABEL.test(label) ? label : quoteForMessage(label), file);
  }
}

function fromOpenSsh(key: OpenSshKey | null, file: string): PrivateKey | LockedKey | string {
  if (key === null) return damagedKeyMessage("it is truncated, or not an OpenSSH key");
  if (key.type !== "ssh-ed25519")
    return unsupportedKeyTypeMessage(
      /^[\w@.-]{1,60}$/.test(key.type) ? key.type : quoteForMessage(key.type),
      file,
    );
  const stored = decodeKeyBlob(key.publicBlob);
  if (typeof stored === "string") return damagedKeyMessage(stored);
  const open = (passphrase: string | null): PrivateKey | string | null => {
    const secret = extractSeed(key, passphrase);
    if (secret === "locked") return null;
    if (secret === "damaged") return damagedKeyMessage("it is truncated");
    const parsed = fromKeyObject(
      createPrivateKey({ key: pkcs8Of(secret.seed), format: "der", type: "pkcs8" }),
    );
    // Signing with a mismatched public key would leak the private key.
    return parsed?.publicKey === stored.key
      ? { ...parsed, comment: secret.comment }
      : damagedKeyMessage("its public and private halves do not match");
  };
  if (key.cipher === "none") return open(null) ?? damagedKeyMessage("it is truncated");
  const unsupportedReason = canDecrypt(key) ? null : unsupportedCipherMessage(key.cipher);
  return { publicKey: stored.key, rounds: key.rounds, unsupportedReason, open };
}

/**
 * Parses a PKCS #8 key. Returns null if the passphrase is wrong or, without a passphrase, if the block is not a key.
 */
function fromPkcs8(block: string, file: string, passphrase?: string): PrivateKey | string | null {
  let key: KeyObject;
  try {
    key = createPrivateKey(passphrase === undefined ? block : { key: block, passphrase });
  } catch (error) {
    return errnoOf(error) === UNSUPPORTED_CIPHER_CODE ? unsupportedCipherMessage("a legacy algorithm") : null;
  }
  if (key.asymmetricKeyType !== "ed25519")
    return unsupportedKeyTypeMessage(String(key.asymmetricKeyType), file);
  return fromKeyObject(key) ?? damagedKeyMessage("an unsafe key");
}

function fromKeyObject(secret: KeyObject): PrivateKey | null {
  const point = createPublicKey(secret).export({ format: "jwk" }).x ?? "";
  const parsed = parsePublicKey(Buffer.from(point, "base64url"));
  return parsed.ok
    ? { publicKey: parsed.value, sign: (bytes) => new Uint8Array(sign(null, bytes, secret)) }
    : null;
}
