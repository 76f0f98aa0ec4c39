/**
 * Public key files: `[options] TYPE BASE64 [comment]` a line, as in authorized_keys. Of the options `expiry-time` is
 * obeyed, as sshd(8) reads it; the others are about logins and are ignored, with a warning if they look like a restriction of uploads.
 * Every line is judged: a wrong one is a problem with its place, and the others still count.
 */
import { createHash } from "node:crypto";
import { type PublicKey, parsePublicKey } from "../../kernel/signature/public-key.ts";
import { linesOf } from "../../kernel/text.ts";
import { BoundedMap } from "../bounded-map.ts";
import { type Problem, shown, wholeFile } from "../config/problem.ts";
import { fenceProblem, foreignEncoding, strangeBlank } from "../config/text-file.ts";
import { counted } from "../plural.ts";

export type PublicKeys = {
  /** Each key once, in the order of the file. */
  readonly keys: readonly PublicKey[];
  /** Those with a date: milliseconds since 1970. */
  readonly ending: readonly { readonly key: PublicKey; readonly until: number }[];
  /** The comment of a key in its file: the first one that is not empty. */
  readonly comments: ReadonlyMap<PublicKey, string>;
  readonly problems: readonly Problem[];
  readonly warnings: readonly Problem[];
};

const COMMENT_CHARACTERS_MAX = 100;
const ED25519 = "ssh-ed25519";
const RSA = "ssh-rsa";
/** What any version of OpenSSH calls a key type; without it, an unsupported type would pass for options. */
const TYPE = /^(ssh|ecdsa|sk)-[a-z0-9@.-]+$/;
const OWN_KEY = "use the line from a .pub file created by `ssh-keygen -t ed25519`";
/** The beginning of a key of any type, as a .pub file has it. */
const KEY_BEGINS =
  /(?:(?:sk-)?(?:ssh-(?:ed25519|rsa|dss)|ecdsa-sha2-nistp\d{3})(?:@openssh\.com)?)[ \t]+AAAA[\w+/]{16}/g;
/** Options with which sshd restricts a key, and what it means that they have no effect here. */
const IGNORED_RESTRICTIONS: ReadonlyMap<string, string> = new Map([
  ["from", "is accepted from any address"],
  ["command", "can deploy without that restriction"],
]);
/** What `cat a.pub >> FILE` makes of a file without a last line end. */
export const LINE_END_MISSING = "this key is ignored because there is no newline before it";

/** Bytes, not text: a comment may be in any encoding. */
export function parsePublicKeys(file: string, bytes: Uint8Array): PublicKeys {
  const none = { keys: [], ending: [], comments: new Map(), warnings: [] };
  const foreign = foreignEncoding(file, bytes);
  if (foreign !== null) return { ...none, problems: [foreign] };
  const text = Buffer.from(bytes).toString("latin1");
  if (/^-----BEGIN /m.test(text)) {
    const mend = "put the .pub file here, and treat the private key as compromised";
    return { ...none, problems: [wholeFile(file, "expected a public key, but found a private key", mend)] };
  }
  const keys = new Set<PublicKey>();
  const ending = new Map<PublicKey, number>();
  const comments = new Map<PublicKey, string>();
  const problems: Problem[] = [];
  const warnings: Problem[] = [];
  for (const [index, whole] of linesOf(text.replace(/^\u00ef\u00bb\u00bf/, "")).entries()) {
    const start = whole.search(/[^ \t]/);
    if (start < 0) continue;
    const line = whole.slice(start, endOf(whole));
    warnings.push(...joinedKeys(file, index + 1, whole));
    if (line.startsWith("#")) continue;
    const found = parseLine(line);
    if (found.kind === "key") {
      const { key, until, comment } = found;
      for (const name of found.ignored) {
        const what = `the option ${name}= is ignored, so this key ${IGNORED_RESTRICTIONS.get(name)}`;
        const mend = "remove the option, and restrict access with a firewall and upload-keys";
        warnings.push({ file, line: index + 1, col: start + 1, what, mend });
      }
      if (comment !== "" && !comments.has(key)) comments.set(key, comment);
      if (until === null) keys.add(key);
      else ending.set(key, Math.max(until, ending.get(key) ?? until));
      continue;
    }
    const { what, mend } = found;
    const place = { file, line: index + 1, col: start + found.offset + 1, what, mend };
    const blank = strangeBlank(file, index + 1, 0, Buffer.from(whole, "latin1").toString());
    if (found.kind === "never") warnings.push(place);
    else problems.push(fenceProblem(file, index + 1, whole) ?? blank ?? place);
  }
  return {
    keys: [...keys],
    ending: [...ending].flatMap(([key, until]) => (keys.has(key) ? [] : [{ key, until }])),
    comments,
    problems,
    warnings,
  };
}

type Line =
  | {
      readonly kind: "key";
      readonly key: PublicKey;
      readonly until: number | null;
      readonly comment: string;
      readonly ignored: readonly string[];
    }
  | {
      readonly kind: "wrong" | "never"; // never: a sound line that can match no signature
      readonly offset: number;
      readonly what: string;
      readonly mend: string;
    };

/** Where the blanks at its end begin. An expression that looks for them takes the square of the longest run of blanks. */
function endOf(line: string): number {
  let end = line.length;
  while (" \t".includes(line[end - 1] ?? "-")) end--;
  return end;
}

/** @param text  of that line, a character for each byte */
export function joinedKeys(file: string, line: number, text: string): readonly Problem[] {
  const start = Math.max(0, text.search(/[^ \t]/));
  const at = joinedKeyIn(text.slice(start));
  const mend = "put each key on its own line";
  return at === null ? [] : [{ file, line, col: start + at + 1, what: LINE_END_MISSING, mend }];
}

/** Where a key begins behind another one, or in the last word of a note. Behind `#` or a blank it was put there to be left out. */
function joinedKeyIn(line: string): number | null {
  const isNote = line.startsWith("#");
  const from = isNote ? 0 : typeAt(line) + fieldAt(line, typeAt(line)).length;
  for (const { index } of line.slice(from).matchAll(KEY_BEGINS))
    if (!isNote || /[\w.\x80-\xff]/.test(line[index - 1] ?? "")) return from + index;
  return null;
}

function typeAt(line: string): number {
  return TYPE.test(fieldAt(line, 0)) ? 0 : afterOptions(line);
}

function parseLine(line: string): Line {
  const offset = typeAt(line);
  const type = fieldAt(line, offset);
  // Messages reach the log and the page, so they never show a secret.
  if (!TYPE.test(type) && line.includes("ciruela-cluster-key"))
    return {
      kind: "wrong",
      offset: 0,
      what: "expected a public key, but found a cluster key",
      mend: "move it to cluster.key in the configuration directory",
    };
  if (!TYPE.test(type))
    return {
      kind: "wrong",
      offset: 0,
      what: `not a key: ${shown(Buffer.from(line, "latin1").toString())}`,
      mend: OWN_KEY,
    };
  const blobAt = offset + type.length + (/^[ \t]*/.exec(line.slice(offset + type.length))?.[0].length ?? 0);
  if (type !== ED25519 && type !== RSA) {
    return { kind: "wrong", offset, what: `unsupported key type ${shown(type)}`, mend: OWN_KEY };
  }
  const wrong = (what: string): Line => ({ kind: "wrong", offset: blobAt, what, mend: OWN_KEY });
  const blob = decodeBase64(fieldAt(line, blobAt));
  if (blob === null) return wrong("the key is not valid base64");
  const inner = readString(blob, 0);
  if (inner === null) return wrong("the key is truncated");
  if (inner.toString("latin1") !== type) {
    return wrong(`a key of type ${shown(inner.toString("latin1"))} on a line of type ${shown(type)}`);
  }
  if (type === RSA) {
    return { kind: "never", offset, what: "an ssh-rsa key cannot sign uploads", mend: OWN_KEY };
  }
  const key = keyOfBlob(blob);
  if (typeof key === "string") return wrong(key);
  const options = line.slice(0, offset);
  if (optionsIn(options).some(({ name }) => name === "cert-authority")) {
    const what = "the option cert-authority is not supported";
    return { kind: "wrong", offset: 0, what, mend: "list the keys themselves, one per line" };
  }
  const until = expiryIn(options);
  const comment = commentIn(line.slice(blobAt + fieldAt(line, blobAt).length));
  const names = optionsIn(options).map(({ name }) => name);
  const ignored = [...IGNORED_RESTRICTIONS.keys()].filter((name) => names.includes(name));
  if (until !== "bad_date") return { kind: "key", key: key.key, until, comment, ignored };
  const mend = 'use expiry-time="YYYYMMDDZ" or "YYYYMMDDHHMMSSZ", or omit the Z for local time';
  return { kind: "wrong", offset: 0, what: "expiry-time is not a valid date", mend };
}

/** Text of a user: it stays as it is, and is made harmless where it is shown. */
function commentIn(rest: string): string {
  return Buffer.from(rest.slice(0, 4 * COMMENT_CHARACTERS_MAX), "latin1")
    .toString()
    .trim()
    .slice(0, COMMENT_CHARACTERS_MAX)
    .replace(/[\ud800-\udbff]$/, "");
}

/** The earliest date in the options, null when there is none. */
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

/** Names in lower case: sshd(8) takes them in any. */
function optionsIn(text: string): readonly { readonly name: string; readonly value: string }[] {
  const options: { name: string; value: string }[] = [];
  for (let start = 0; start < text.length; ) {
    const end = endOfOption(text, start, ",");
    const [name = "", ...value] = text.slice(start, end).trim().split("=");
    options.push({ name: name.toLowerCase(), value: value.join("=") });
    start = end + 1;
  }
  return options;
}

const DATE = /^(\d{4})(\d{2})(\d{2})(?:(\d{2})(\d{2})(\d{2})?)?(Z|UTC|)$/i;

/** Null for what is no date, such as the 31st of June. */
function dateOf(text: string): number | null {
  const [, year, month, day, hour = "00", minute = "00", second = "00", zone] = DATE.exec(text) ?? [];
  if (zone === undefined) return null;
  const iso = `${year}-${month}-${day}T${hour}:${minute}:${second}`;
  const sound = Date.parse(`${iso}Z`);
  if (Number.isNaN(sound) || !new Date(sound).toISOString().startsWith(iso)) return null;
  return Date.parse(zone === "" ? iso : `${iso}Z`);
}

/** The key of a whole `ssh-ed25519` blob, or what is wrong with it. */
export function keyOfBlob(blob: Buffer): { readonly key: PublicKey } | string {
  const inner = readString(blob, 0);
  const bytes = inner === null ? null : readString(blob, 4 + inner.length);
  if (inner === null || bytes === null) return "the key is truncated";
  if (inner.toString("latin1") !== ED25519) return "not an ssh-ed25519 key";
  if (bytes.length !== 32) return `a key of ${bytes.length} bytes instead of 32`;
  const end = 4 + inner.length + 4 + bytes.length;
  if (end !== blob.length) return `${counted(blob.length - end, "extra byte")} after the end of the key`;
  const text = bytes.toString("hex");
  const key = judged.get(text) ?? parsePublicKey(bytes);
  judged.set(text, key);
  return key.ok ? { key: key.value } : `an unsafe key (${key.detail})`;
}

/** As many as a key file has room for. The check of a point takes a third of a millisecond, and a file is read again for one new line. */
const JUDGED_MAX = 16_384;
const judged = new BoundedMap<ReturnType<typeof parsePublicKey>>(JUDGED_MAX);

/** `ssh-ed25519 BASE64`, the form of key files and of the client's list. */
export function printPublicKey(key: PublicKey): string {
  return `${ED25519} ${blobOf(key).toString("base64")}`;
}

/** `SHA256:BASE64`, as `ssh-keygen -l` prints it. */
export function printFingerprint(key: PublicKey): string {
  const digest = createHash("sha256").update(blobOf(key)).digest("base64");
  return `SHA256:${digest.replace(/=+$/, "")}`;
}

/** The same of a key in hex, as the kernel's events have it; any other text stays as it is. */
export function fingerprintOf(key: string): string {
  const parsed = parsePublicKey(Buffer.from(key, "hex"));
  return parsed.ok ? printFingerprint(parsed.value) : key;
}

function blobOf(key: PublicKey): Buffer {
  const type = Buffer.from(ED25519);
  const bytes = Buffer.from(key, "hex");
  return Buffer.concat([length(type), type, length(bytes), bytes]);
}

function length(bytes: Buffer): Buffer {
  const word = Buffer.alloc(4);
  word.writeUInt32BE(bytes.length);
  return word;
}

function fieldAt(line: string, offset: number): string {
  return /^[^ \t]*/.exec(line.slice(offset))?.[0] ?? "";
}

/** Where the field after the options starts: they end at the first space outside of double quotes. */
function afterOptions(line: string): number {
  const end = endOfOption(line, 0, " \t");
  return end + (/^[ \t]*/.exec(line.slice(end))?.[0].length ?? 0);
}

/** The first of some characters outside of double quotes, or the end. */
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

/** Node decodes what it can; here all of it must be base64, padding included or left out. */
function decodeBase64(text: string): Buffer | null {
  const bytes = Buffer.from(text, "base64");
  const whole = bytes.toString("base64");
  return text !== "" && (whole === text || whole.replace(/=+$/, "") === text) ? bytes : null;
}

function readString(blob: Buffer, at: number): Buffer | null {
  if (at + 4 > blob.length) return null;
  const end = at + 4 + blob.readUInt32BE(at);
  return end > blob.length ? null : blob.subarray(at + 4, end);
}
