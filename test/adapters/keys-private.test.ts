import { execFileSync } from "node:child_process";
import { createPublicKey, generateKeyPairSync } from "node:crypto";
import { chmodSync, existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { afterEach, beforeEach, expect, test } from "vitest";
import { loadClient } from "../../adapters/cli/words/command-line.ts";
import { keyPairOf } from "../../adapters/keys/pair.ts";
import { findPrivateKeys } from "../../adapters/keys/private.ts";
import { parsePrivateKeys } from "../../adapters/keys/private-text.ts";
import { parsePublicKeys, printPublicKey } from "../../adapters/keys/public.ts";
import type { PublicKey } from "../../kernel/signature/public-key.ts";
import { verifySignature } from "../../kernel/signature/verify.ts";

const describeClient = await loadClient();

const VECTOR_1 = readFileSync("test/vectors/keys/test1_ed25519", "utf8");
const PUBLIC_1 = "03a107bff3ce10be1d70dd18e74bc09967e4d6309ba50d5f1ddc8664125531b8";
const VECTOR_2 = readFileSync("test/vectors/keys/test2_ed25519", "utf8");

let home = "";
beforeEach(() => {
  home = mkdtempSync(join(tmpdir(), "home-"));
});
afterEach(() => rmSync(home, { recursive: true }));

function put(name: string, text: string, mode = 0o600): string {
  const file = join(home, name);
  mkdirSync(dirname(file), { recursive: true });
  writeFileSync(file, text);
  chmodSync(file, mode);
  return file;
}

function make(passphrase: string, ...options: readonly string[]): string {
  const file = join(home, `key-${Math.random()}`);
  execFileSync("ssh-keygen", ["-q", "-C", "", "-N", passphrase, "-f", file, ...options]);
  return readFileSync(file, "utf8");
}

function pkcs8(type: "ed25519" | "x25519", passphrase?: string): string {
  const { privateKey } = type === "ed25519" ? generateKeyPairSync(type) : generateKeyPairSync(type);
  const locked = passphrase === undefined ? {} : { cipher: "aes-256-cbc", passphrase };
  return privateKey.export({ type: "pkcs8", format: "pem", ...locked }).toString();
}

function publicKeysOf(text: string): readonly string[] | string {
  const keys = parsePrivateKeys(text, "K");
  return typeof keys === "string" ? keys : keys.map(({ publicKey }) => publicKey);
}

test("a key of ssh-keygen signs what the strict verifier accepts", () => {
  execFileSync("ssh-keygen", ["-q", "-t", "ed25519", "-N", "", "-f", join(home, "k")]);
  const keys = parsePrivateKeys(readFileSync(join(home, "k"), "utf8"), "K");
  const [key] = typeof keys === "string" ? [] : keys;
  expect(key).toBeDefined();
  if (key === undefined) return;
  const bytes = Buffer.from("signed");
  expect(verifySignature(key.publicKey, bytes, key.sign(bytes))).toBe(true);
  expect(verifySignature(key.publicKey, Buffer.from("other"), key.sign(bytes))).toBe(false);
  const line = readFileSync(join(home, "k.pub"), "utf8");
  expect(line.startsWith(`${printPublicKey(key.publicKey)} `)).toBe(true);
});

test("a new key whose public half begins with a zero byte is whole, for us and for ssh-keygen", () => {
  const seed = Buffer.from("766cb53c753baedac5dc782593e04694b3bae3aed057ac2ff98cc1aef6413137", "hex");
  const { private: text, public: line } = keyPairOf(seed, "new");
  const own = "00e3b80cf9025b7f2555d62b7837bfcabc339b5933008bf33bcd98a55be0ceef";
  expect(publicKeysOf(text)).toEqual([own]);
  expect(line).toBe(`${printPublicKey(own as PublicKey)} new`);
  expect(parsePublicKeys("new.pub", Buffer.from(line))).toMatchObject({ keys: [own], problems: [] });
  const file = put("new", text);
  expect(execFileSync("ssh-keygen", ["-y", "-f", file], { encoding: "utf8" }).trim()).toBe(line);
});

test.each([
  ["as it is", VECTOR_1],
  ["CRLF", VECTOR_1.replaceAll("\n", "\r\n")],
  ["no final newline", VECTOR_1.trim()],
  ["space around", `\n  ${VECTOR_1}\n\n`],
])("the vector's key, %s", (_, text) => {
  expect(publicKeysOf(text)).toEqual([PUBLIC_1]);
});

test("every block of a text counts", () => {
  const found = publicKeysOf(VECTOR_1 + VECTOR_2);
  expect(found).toHaveLength(2);
  expect(found[0]).toBe(PUBLIC_1);
});

test("a key is taken as PKCS#8, and in base64 as secrets of a pipeline are kept", () => {
  const text = pkcs8("ed25519");
  const own = createPublicKey(text).export({ format: "jwk" }).x ?? "";
  expect(publicKeysOf(text)).toEqual([Buffer.from(own, "base64url").toString("hex")]);
  const folded = Buffer.from(VECTOR_1).toString("base64").replace(/.{76}/g, "$&\n");
  expect(publicKeysOf(folded)).toEqual([PUBLIC_1]);
});

/** What comes of a file with a passphrase, the answers to its questions, and how often it asked. */
function unlock(text: string, ...answers: readonly string[]): readonly [keys: unknown, asked: number] {
  let asked = 0;
  const ask = () => answers[asked++] ?? null;
  const found = findPrivateKeys(
    { files: [put("locked", text)], variables: [] },
    {},
    { inAgent: () => undefined, ask },
  );
  return [found.problems[0]?.replace(home, "") ?? found.keys.map(({ publicKey }) => publicKey), asked];
}

/** All that \`ssh -Q cipher\` lists. */
test.each([
  "3des-cbc",
  "aes128-cbc",
  "aes192-cbc",
  "aes256-cbc",
  "aes128-ctr",
  "aes192-ctr",
  "aes256-ctr",
  "aes128-gcm@openssh.com",
  "aes256-gcm@openssh.com",
  "chacha20-poly1305@openssh.com",
])("a passphrase opens a key that is encrypted with %s, a wrong one does not", (cipher) => {
  const file = put("vector", VECTOR_1);
  execFileSync("ssh-keygen", ["-q", "-p", "-a", "1", "-Z", cipher, "-P", "", "-N", "geheim", "-f", file]);
  const text = readFileSync(file, "utf8");
  expect(unlock(text, "falsch", "geheim")).toEqual([[PUBLIC_1], 2]);
  const wrong =
    "/locked: the passphrase was wrong 3 times: run the command again with the correct passphrase";
  expect(unlock(text, "a", "b", "c", "geheim")).toEqual([wrong, 3]);
});

test("a cipher that cannot be read is told as that, and no passphrase is asked for", () => {
  const file = put("vector", VECTOR_1);
  execFileSync("ssh-keygen", [
    "-q",
    "-p",
    "-a",
    "1",
    "-Z",
    "aes256-ctr",
    "-P",
    "",
    "-N",
    "geheim",
    "-f",
    file,
  ]);
  const body = Buffer.from(readFileSync(file, "utf8").replace(/-----.*-----/g, ""), "base64");
  body.write("aes256-xyz", body.indexOf("aes256-ctr"));
  const text = `-----BEGIN OPENSSH PRIVATE KEY-----\n${body.toString("base64")}\n-----END OPENSSH PRIVATE KEY-----\n`;
  const advice =
    "add it to an agent with `ssh-add`, or re-encrypt a copy with `ssh-keygen -p -Z aes256-ctr -f COPY`";
  expect(unlock(text, "geheim")).toEqual([
    `/locked: encrypted with aes256-xyz, which ciruela cannot read: ${advice}`,
    0,
  ]);
});

test("a passphrase opens a PKCS#8 key", () => {
  const text = pkcs8("ed25519", "geheim");
  expect(unlock(text, "falsch", "geheim")).toEqual([[expect.stringMatching(/^[0-9a-f]{64}$/)], 2]);
});

test.each<[string, () => string]>([
  ["another type", () => make("", "-t", "ecdsa")],
  ["another type, PKCS#8", () => pkcs8("x25519")],
  ["a passphrase", () => make("secret", "-t", "ed25519", "-a", "1")],
  ["no key", () => "PuTTY-User-Key-File-3: ssh-ed25519\n"],
  ["nothing", () => ""],
])("advice on a file with %s makes no file that is there", (_, text) => {
  const file = put("key", text());
  for (const name of ["key_ed25519", "key_ciruela.pub", "key_2"]) put(name, "another key");
  const { problems } = findPrivateKeys({ files: [file, join(home, "key_ciruela")], variables: [] }, {});
  const made = problems.flatMap(
    (problem) => /ssh-keygen -t ed25519 -N '' -f ([^`]+)/.exec(problem)?.[1] ?? [],
  );
  expect(made).toHaveLength(2);
  for (const name of made)
    expect([name, existsSync(name), existsSync(`${name}.pub`)]).toEqual([name, false, false]);
});

const NEW = "create one with `ssh-keygen -t ed25519 -N '' -f K`";
const NEW_TYPE =
  "but only ssh-ed25519 keys can sign: create one with `ssh-keygen -t ed25519 -N '' -f K_ed25519`";
const PASSPHRASE =
  "protected by a passphrase: add it to an agent with `ssh-add`, or use -i with an unencrypted copy (`ssh-keygen -p -N '' -f COPY`) or a new key (`ssh-keygen -t ed25519 -N '' -f K_ciruela`)";
/** Another private half in the same file: the public one no longer belongs to it. */
function mismatched(): string {
  const body = Buffer.from(VECTOR_1.replace(/-----[^\n]*-----/g, ""), "base64");
  const seed = body.indexOf(Buffer.from("000102030405060708090a0b0c0d0e0f", "hex"));
  expect(seed).toBeGreaterThan(0);
  body[seed] = 0xff;
  return `-----BEGIN OPENSSH PRIVATE KEY-----\n${body.toString("base64")}\n-----END OPENSSH PRIVATE KEY-----\n`;
}

const PUBLIC = "this is a public key: use the file without .pub, or add that file to an agent with `ssh-add`";

test.each<[string, () => string, string]>([
  [
    "nothing",
    () => " \n",
    "empty: put an OpenSSH private key here, or create one with `ssh-keygen -t ed25519 -N '' -f K`",
  ],
  ["other text", () => "hello\n", `not a private key: ${NEW}`],
  ["a public key", () => "ssh-ed25519 AAAA x\n", PUBLIC],
  [
    "written line ends",
    () => VECTOR_1.trim().replaceAll("\n", "\\n"),
    'newlines are escaped as "\\n": use real newlines, as in `export VARIABLE="$(cat FILE)"`',
  ],
  [
    "no line ends",
    () => VECTOR_1.trim().replaceAll("\n", " "),
    'the key is on a single line: preserve its newlines, as in `export VARIABLE="$(cat FILE)"`',
  ],
  ["a passphrase", () => make("secret", "-t", "ed25519"), PASSPHRASE],
  [
    "RSA with a passphrase, PEM",
    () => make("secret", "-t", "rsa", "-b", "2048", "-m", "PEM"),
    `a key of type ssh-rsa, ${NEW_TYPE}`,
  ],
  ["RSA", () => make("", "-t", "rsa", "-b", "2048"), `a key of type ssh-rsa, ${NEW_TYPE}`],
  ["RSA, PEM", () => make("", "-t", "rsa", "-b", "2048", "-m", "PEM"), `a key of type ssh-rsa, ${NEW_TYPE}`],
  ["ECDSA", () => make("", "-t", "ecdsa"), `a key of type ecdsa-sha2-nistp256, ${NEW_TYPE}`],
  ["PKCS#8 of another type", () => pkcs8("x25519"), `a key of type x25519, ${NEW_TYPE}`],
  ["PKCS#8 with a passphrase", () => pkcs8("ed25519", "secret"), PASSPHRASE],
  [
    "PKCS#8, damaged",
    () => pkcs8("ed25519").replace("MC4C", "MC4D"),
    "damaged (it is not a PKCS#8 key): copy the file again",
  ],
  [
    "the body alone",
    () => VECTOR_1.replace(/-----.*-----\n/g, ""),
    "the BEGIN and END lines are missing: copy the whole file",
  ],
  [
    "a label of anything",
    () => `-----BEGIN \u001b[2J${"x".repeat(500)}-----\n-----END x-----\n`,
    `a key of type ${JSON.stringify(`\u001b[2J${"x".repeat(56)}`)}..., ${NEW_TYPE}`,
  ],
  ["a key cut short", () => VECTOR_1.slice(0, 200), "truncated before the END line: copy the whole file"],
  [
    "a line left out",
    () => VECTOR_1.split("\n").toSpliced(2, 1).join("\n"),
    "damaged (it is truncated, or not an OpenSSH key): copy the file again",
  ],
  [
    "a file of no keys",
    () => readFileSync(new URL("../programs/fuzz/corpus/keys/3d06486da21a.bin", import.meta.url), "latin1"),
    "damaged (it is truncated, or not an OpenSSH key): copy the file again",
  ],
  [
    "halves of two keys",
    mismatched,
    "damaged (its public and private halves do not match): copy the file again",
  ],
  ["a good and a wrong block", () => VECTOR_1 + make("secret", "-t", "ed25519"), PASSPHRASE],
])("%s: exact advice", (_, text, message) => {
  expect(publicKeysOf(text())).toBe(message);
});

test("the usual places, in their order, each key once, and as --help has them", () => {
  let help = "";
  const client = describeClient("", (text) => (help += text));
  client.commands[0]?.outputHelp();
  const places = /CIRUELA_KEY, ~\/.ssh\/id_ed25519, ~\/.ssh\/id_ciruela, ~\/.ciruela\/id_ed25519;/;
  expect(help.replace(/\s+/g, " ")).toMatch(places);
  put(".ssh/id_ed25519", VECTOR_2);
  put(".ssh/id_ciruela", VECTOR_1);
  put(".ciruela/id_ed25519", VECTOR_2);
  const found = findPrivateKeys({ files: [], variables: [] }, { HOME: home });
  expect(found.problems).toEqual([]);
  expect(found.keys.length).toBe(2);
  expect(found.keys[1]?.publicKey).toBe(PUBLIC_1);
  const withVariable = findPrivateKeys({ files: [], variables: [] }, { HOME: home, CIRUELA_KEY: VECTOR_1 });
  expect(withVariable.keys[0]?.publicKey).toBe(PUBLIC_1);
  expect(withVariable.keys.length).toBe(2);
  expect(findPrivateKeys({ files: [], variables: [] }, {})).toEqual({ keys: [], problems: [], warnings: [] });
});

test("a default file that is there and cannot be used is a problem", () => {
  const file = put(".ssh/id_ed25519", make("secret", "-t", "ed25519"));
  const { problems } = findPrivateKeys({ files: [], variables: [] }, { HOME: home, CIRUELA_KEY: "" });
  expect(problems).toEqual([
    "variable CIRUELA_KEY: empty: put an OpenSSH private key here, or create one with `ssh-keygen -t ed25519 -N '' -f FILE`",
    `${file}: ${PASSPHRASE.replace(" K_ciruela", ` ${file}_ciruela`).replace("f K", `f ${file}`)}`,
  ]);
});

test("given keys are the only ones, files first, and each must exist", () => {
  put(".ssh/id_ed25519", "broken");
  const given = put("given", VECTOR_1);
  const choice = { files: [given, join(home, "none")], variables: ["TWO", "NONE"] };
  const found = findPrivateKeys(choice, { HOME: home, CIRUELA_KEY: "broken", TWO: VECTOR_2 });
  expect(found.keys.map(({ publicKey }) => publicKey === PUBLIC_1)).toEqual([true, false]);
  expect(found.problems).toEqual([
    `${home}/none: no such file: create a key with \`ssh-keygen -t ed25519 -N '' -f ${home}/none\``,
    "variable NONE: not set: set it to the contents of a private key file",
  ]);
});

test("a key that others may read is used with a warning; a directory and a pipe are refused at once", () => {
  const open = put("it's open", VECTOR_1, 0o644);
  execFileSync("mkfifo", [join(home, "pipe")]);
  const found = findPrivateKeys({ files: [open, home, join(home, "pipe")], variables: [] }, {});
  expect(found.keys.length).toBe(1);
  expect(found.warnings).toEqual([
    `${open}: this key is readable by other users: run \`chmod 600 '${home}/it'\\''s open'\``,
  ]);
  expect(found.problems).toEqual([
    `${home}: not a regular file: replace it with a regular file`,
    `${home}/pipe: not a regular file: replace it with a regular file`,
  ]);
});
