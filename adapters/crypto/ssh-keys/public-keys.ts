/**
 * Parses public key files, which have one `[options] TYPE BASE64 [comment]` per line, as in authorized_keys.
 *
 * The only option that we honour is `expiry-time`, which we read as sshd(8) does. A restriction that we cannot enforce
 * makes its line invalid, and the options that concern only logins are ignored. Each line is validated separately: an invalid line is
 * reported with its position, and the other lines remain in effect.
 */
import { createHash } from "node:crypto";
import { type PublicKey, parsePublicKey } from "../../../kernel/signatures/public-key.ts";
import { linesOf } from "../../../kernel/core/base/text.ts";
import { BoundedMap } from "../../process/bounded-map.ts";
import { type ConfigProblem, quoteForMessage, fileProblem } from "../../config/config-problem.ts";
import { markdownFenceProblem, skipDamagedLines, unusualWhitespaceProblem } from "../../config/text-file.ts";
import { pluralise } from "../../plural.ts";
import { encodeSshString } from "./ssh-encoding.ts";

export type PublicKeys = {
  /** Keys that never expire, without duplicates, in file order. */
  readonly keys: readonly PublicKey[];
  /** Keys with an `expiry-time`. `until` is in milliseconds since the Unix epoch. */
  readonly ending: readonly { readonly key: PublicKey; readonly until: number }[];
  /** The first non-empty comment of each key in the file. */
  readonly comments: ReadonlyMap<PublicKey, string>;
  readonly problems: readonly ConfigProblem[];
  readonly warnings: readonly ConfigProblem[];
};

const COMMENT_CHARACTERS_MAX = 100;
const ED25519 = "ssh-ed25519";
const RSA = "ssh-rsa";
/** Matches any OpenSSH key type, so that an unsupported type is not mistaken for an options field. */
const KEY_TYPE_PATTERN = /^(ssh|ecdsa|sk)-[a-z0-9@.-]+$/;
const VALID_KEY_REMEDY = "use the line from a .pub file created by `ssh-keygen -t ed25519`";
/** Matches the start of a public key of any type, as written in a .pub file. */
const KEY_START_PATTERN =
  /(?:(?:sk-)?(?:ssh-(?:ed25519|rsa|dss)|ecdsa-sha2-nistp\d{3})(?:@openssh\.com)?)[ \t]+AAAA[\w+/]{16}/g;
/** The `authorized_keys` options that would restrict a deploy key, if we enforced them. */
const UNENFORCED_OPTIONS = ["from", "command"];
/** Warning for two keys on one line, which `cat a.pub >> FILE` produces if FILE has no trailing newline. */
export const MISSING_NEWLINE_WARNING = "this key is ignored because there is no newline before it";

/** Parses a public key file. It takes bytes because comments may be in any encoding. */
export function parsePublicKeys(file: string, bytes: Uint8Array): PublicKeys {
  const none = { keys: [], ending: [], comments: new Map(), warnings: [] };
  const intact = skipDamagedLines(file, bytes);
  if ("what" in intact) return { ...none, problems: [intact] };
  const text = intact.bytes.toString("latin1");
  // Either marker may be on a damaged line, and the lines between them must never be quoted.
  if (/^-----(?:BEGIN|END) /m.test(Buffer.from(bytes).toString("latin1"))) {
    const remedy = "put the .pub file here, and treat the private key as compromised";
    return {
      ...none,
      problems: [fileProblem(file, "expected a public key, but found a private key", remedy)],
    };
  }
  const keys = new Set<PublicKey>();
  const expiring = new Map<PublicKey, number>();
  const comments = new Map<PublicKey, string>();
  const problems: ConfigProblem[] = [...intact.skipped];
  const warnings: ConfigProblem[] = [];
  for (const [index, rawLine] of linesOf(text.replace(/^\u00ef\u00bb\u00bf/, "")).entries()) {
    const start = rawLine.search(/[^ \t]/);
    if (start < 0) continue;
    const line = rawLine.slice(start, trimmedLength(rawLine));
    warnings.push(...joinedKeyWarnings(file, index + 1, rawLine));
    if (line.startsWith("#")) continue;
    const found = parseLine(line);
    if (found.kind === "key") {
      const { key, until, comment } = found;
      if (comment !== "" && !comments.has(key)) comments.set(key, comment);
      if (until === null) keys.add(key);
      else expiring.set(key, Math.max(until, expiring.get(key) ?? until));
      continue;
    }
    const { what, remedy } = found;
    const problem = { file, line: index + 1, col: start + found.offset + 1, what, remedy };
    const blank = unusualWhitespaceProblem(file, index + 1, 0, Buffer.from(rawLine, "latin1").toString());
    if (found.kind === "never") warnings.push(problem);
    else problems.push(markdownFenceProblem(file, index + 1, rawLine) ?? blank ?? problem);
  }
  return {
    keys: [...keys],
    ending: [...expiring].flatMap(([key, until]) => (keys.has(key) ? [] : [{ key, until }])),
    comments,
    problems,
    warnings,
  };
}

type ParsedLine =
  | {
      readonly kind: "key";
      readonly key: PublicKey;
      readonly until: number | null;
      readonly comment: string;
    }
  | {
      readonly kind: "wrong" | "never"; // "never" is a well-formed line whose key cannot match any signature.
      readonly offset: number;
      readonly what: string;
      readonly remedy: string;
    };

/**
 * Returns the offset at which trailing blanks start. A regular expression would take quadratic time on a long run of
 * blanks.
 */
function trimmedLength(line: string): number {
  let end = line.length;
  while (" \t".includes(line[end - 1] ?? "-")) end--;
  return end;
}

/**
 * Returns a warning if a missing newline has joined a key to the end of this line.
 * @param text  the line, with one character per byte
 */
export function joinedKeyWarnings(file: string, line: number, text: string): readonly ConfigProblem[] {
  const start = Math.max(0, text.search(/[^ \t]/));
  const at = joinedKeyIn(text.slice(start));
  const remedy = "put each key on its own line";
  return at === null ? [] : [{ file, line, col: start + at + 1, what: MISSING_NEWLINE_WARNING, remedy }];
}

/**
 * Returns the offset of a key that follows another key, or is joined to the last word of a comment. In a comment, a key
 * after `#` or a blank was disabled deliberately.
 */
function joinedKeyIn(line: string): number | null {
  const isComment = line.startsWith("#");
  const from = isComment ? 0 : typeAt(line) + fieldAt(line, typeAt(line)).length;
  for (const { index } of line.slice(from).matchAll(KEY_START_PATTERN))
    if (!isComment || /[\w.\x80-\xff]/.test(line[index - 1] ?? "")) return from + index;
  return null;
}

/** Returns the offset of the key type. Any options precede it, and end at the first blank outside double quotes. */
function typeAt(line: string): number {
  return KEY_TYPE_PATTERN.test(fieldAt(line, 0)) ? 0 : afterBlanks(line, endOfOption(line, 0, " \t"));
}

function parseLine(line: string): ParsedLine {
  const offset = typeAt(line);
  const type = fieldAt(line, offset);
  // These messages appear in the log and on the dashboard, so they must never quote a secret.
  if (!KEY_TYPE_PATTERN.test(type) && line.includes("ciruela-cluster-key")) {
    const remedy = "move it to cluster.key in the configuration directory";
    return wrongLine(0, "expected a public key, but found a cluster key", remedy);
  }
  if (!KEY_TYPE_PATTERN.test(type))
    return wrongLine(0, `not a key: ${quoteForMessage(Buffer.from(line, "latin1").toString())}`);
  if (type !== ED25519 && type !== RSA)
    return wrongLine(offset, `unsupported key type ${quoteForMessage(type)}`);
  const blobAt = afterBlanks(line, offset + type.length);
  const invalid = (what: string): ParsedLine => wrongLine(blobAt, what);
  const blob = decodeBase64(fieldAt(line, blobAt));
  if (blob === null) return invalid("the key is not valid base64");
  const inner = readString(blob, 0);
  if (inner === null) return invalid("the key is truncated");
  if (inner.toString("latin1") !== type) {
    return invalid(
      `a key of type ${quoteForMessage(inner.toString("latin1"))} on a line of type ${quoteForMessage(type)}`,
    );
  }
  if (type === RSA) {
    return { kind: "never", offset, what: "an ssh-rsa key cannot sign uploads", remedy: VALID_KEY_REMEDY };
  }
  const key = decodeKeyBlob(blob);
  if (typeof key === "string") return invalid(key);
  const options = line.slice(0, offset);
  const names = optionsIn(options).map(({ name }) => name);
  if (names.includes("cert-authority"))
    return wrongLine(
      0,
      "the option cert-authority is not supported",
      "list the keys themselves, one per line",
    );
  const unenforced = UNENFORCED_OPTIONS.find((name) => names.includes(name));
  if (unenforced !== undefined)
    return wrongLine(
      0,
      `the option ${unenforced}= cannot be enforced, so this key is not accepted`,
      "remove the option, and restrict access with a firewall and upload-keys",
    );
  const until = expiryIn(options);
  const comment = commentIn(line.slice(blobAt + fieldAt(line, blobAt).length));
  if (until !== "bad_date") return { kind: "key", key: key.key, until, comment };
  const remedy = 'use expiry-time="YYYYMMDDZ" or "YYYYMMDDHHMMSSZ", or omit the Z for local time';
  return wrongLine(0, "expiry-time is not a valid date", remedy);
}

function wrongLine(offset: number, what: string, remedy = VALID_KEY_REMEDY): ParsedLine {
  return { kind: "wrong", offset, what, remedy };
}

/** Extracts a key's comment. The result is unsanitised user input, so code that displays it must escape it. */
function commentIn(rest: string): string {
  return Buffer.from(rest.slice(0, 4 * COMMENT_CHARACTERS_MAX), "latin1")
    .toString()
    .trim()
    .slice(0, COMMENT_CHARACTERS_MAX)
    .replace(/[\ud800-\udbff]$/, "");
}

/** Returns the earliest `expiry-time` in the options, or null if there is none. */
function expiryIn(options: string): number | null | "bad_date" {
  let until: number | null = null;
  for (const { name, value } of optionsIn(options)) {
    if (name !== "expiry-time") continue;
    const date = dateOf(value.replace(/^"(.*)"$/, "$1"));
    if (date === null) return "bad_date";
    until = Math.min(until ?? date, date);
  }
  return until;
}

/** Splits the options field. Names are converted to lower case, because sshd(8) ignores their case. */
function optionsIn(text: string): readonly { readonly name: string; readonly value: string }[] {
  const options: { name: string; value: string }[] = [];
  for (let start = 0; start < text.length;) {
    const end = endOfOption(text, start, ",");
    const [name = "", ...value] = text.slice(start, end).trim().split("=");
    options.push({ name: name.toLowerCase(), value: value.join("=") });
    start = end + 1;
  }
  return options;
}

const DATE = /^(\d{4})(\d{2})(\d{2})(?:(\d{2})(\d{2})(\d{2})?)?(Z|UTC|)$/i;

/** Parses an `expiry-time` value. Returns null for an invalid date, such as 31 June. */
function dateOf(text: string): number | null {
  const [, year, month, day, hour = "00", minute = "00", second = "00", zone] = DATE.exec(text) ?? [];
  if (zone === undefined) return null;
  const iso = `${year}-${month}-${day}T${hour}:${minute}:${second}`;
  const utcMs = Date.parse(`${iso}Z`);
  if (Number.isNaN(utcMs) || !new Date(utcMs).toISOString().startsWith(iso)) return null;
  return Date.parse(zone === "" ? iso : `${iso}Z`);
}

/** Decodes an `ssh-ed25519` key blob. Returns an error message if the blob is invalid. */
export function decodeKeyBlob(blob: Buffer): { readonly key: PublicKey } | string {
  const inner = readString(blob, 0);
  const bytes = inner === null ? null : readString(blob, 4 + inner.length);
  if (inner === null || bytes === null) return "the key is truncated";
  if (inner.toString("latin1") !== ED25519) return "not an ssh-ed25519 key";
  if (bytes.length !== 32) return `a key of ${bytes.length} bytes instead of 32`;
  const end = 4 + inner.length + 4 + bytes.length;
  if (end !== blob.length) return `${pluralise(blob.length - end, "extra byte")} after the end of the key`;
  const text = bytes.toString("hex");
  const key = validationCache.get(text) ?? parsePublicKey(bytes);
  validationCache.set(text, key);
  return key.ok ? { key: key.value } : `an unsafe key (${key.detail})`;
}

/**
 * Size of the validation cache, enough for the largest key file. Validating a curve point takes 0.3 ms, and any edit
 * reloads the whole file.
 */
const VALIDATION_CACHE_MAX = 16_384;
const validationCache = new BoundedMap<ReturnType<typeof parsePublicKey>>(VALIDATION_CACHE_MAX);

/** Formats a key as `ssh-ed25519 BASE64`, as in key files and the client's key list. */
export function printPublicKey(key: PublicKey): string {
  return `${ED25519} ${blobOf(key).toString("base64")}`;
}

/** Formats a key's fingerprint as `SHA256:BASE64`, as `ssh-keygen -l` does. */
export function printFingerprint(key: PublicKey): string {
  const digest = createHash("sha256").update(blobOf(key)).digest("base64");
  return `SHA256:${digest.replace(/=+$/, "")}`;
}

/** Returns the fingerprint of a hex-encoded key, as found in kernel events. Any other text is returned unchanged. */
export function fingerprintOf(key: string): string {
  return /^[0-9a-f]{64}$/.test(key) ? printFingerprint(key as PublicKey) : key;
}

function blobOf(key: PublicKey): Buffer {
  return Buffer.concat([encodeSshString(ED25519), encodeSshString(Buffer.from(key, "hex"))]);
}

function fieldAt(line: string, offset: number): string {
  return /^[^ \t]*/.exec(line.slice(offset))?.[0] ?? "";
}

function afterBlanks(line: string, offset: number): number {
  return offset + (/^[ \t]*/.exec(line.slice(offset))?.[0].length ?? 0);
}

/** Returns the offset of the first unquoted character that is in `ends`, or the length of the text. */
function endOfOption(text: string, start: number, ends: string): number {
  let quoted = false;
  for (let at = start; at < text.length; at++) {
    const character = text[at] ?? "";
    if (character === "\\" && text[at + 1] === '"') at++;
    else if (character === '"') quoted = !quoted;
    else if (!quoted && ends.includes(character)) return at;
  }
  return text.length;
}

/** Decodes base64 strictly, with optional padding. Node's decoder would silently skip invalid characters. */
function decodeBase64(text: string): Buffer | null {
  const bytes = Buffer.from(text, "base64");
  const reencoded = bytes.toString("base64");
  return text !== "" && (reencoded === text || reencoded.replace(/=+$/, "") === text) ? bytes : null;
}

function readString(blob: Buffer, at: number): Buffer | null {
  if (at + 4 > blob.length) return null;
  const end = at + 4 + blob.readUInt32BE(at);
  return end > blob.length ? null : blob.subarray(at + 4, end);
}
