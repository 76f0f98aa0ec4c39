/**
 * Tests finding, parsing and decrypting private keys, mostly with keys from the real `ssh-keygen`, and the advice given
 * for unusable keys.
 *
 * @module-tag full
 */
import { execFileSync } from "node:child_process";
import { createPublicKey, generateKeyPairSync } from "node:crypto";
import { chmodSync, existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { afterEach, beforeEach, expect, test } from "vitest";
import { loadAllCommands } from "../../../../../adapters/cli/args/command-line.ts";
import { keyPairOf } from "../../../../../adapters/crypto/ssh-keys/generate-key-pair.ts";
import { findPrivateKeys } from "../../../../../adapters/crypto/ssh-keys/private-keys.ts";
import { parsePrivateKeys } from "../../../../../adapters/crypto/ssh-keys/private-key-parser.ts";
import { parsePublicKeys, printPublicKey } from "../../../../../adapters/crypto/ssh-keys/public-keys.ts";
import type { PublicKey } from "../../../../../kernel/signatures/public-key.ts";
import { verifySignature } from "../../../../../kernel/signatures/verify.ts";

const describeClient = await loadAllCommands();

const VECTOR_1 = readFileSync("test/support/vectors/keys/test1_ed25519", "utf8");
const PUBLIC_1 = "03a107bff3ce10be1d70dd18e74bc09967e4d6309ba50d5f1ddc8664125531b8";
const VECTOR_2 = readFileSync("test/support/vectors/keys/test2_ed25519", "utf8");

let home = "";
beforeEach(() => {
  home = mkdtempSync(join(tmpdir(), "home-"));
});
afterEach(() => rmSync(home, { recursive: true }));

function writeKeyFile(name: string, text: string, mode = 0o600): string {
  const file = join(home, name);
  mkdirSync(dirname(file), { recursive: true });
  writeFileSync(file, text);
  chmodSync(file, mode);
  return file;
}

function runSshKeygen(passphrase: string, ...options: readonly string[]): string {
  const file = join(home, `key-${Math.random()}`);
  execFileSync("ssh-keygen", ["-q", "-C", "", "-N", passphrase, "-f", file, ...options]);
  return readFileSync(file, "utf8");
}

function generatePkcs8Key(type: "ed25519" | "x25519", passphrase?: string): string {
  const { privateKey } = type === "ed25519" ? generateKeyPairSync(type) : generateKeyPairSync(type);
  const encryption = passphrase === undefined ? {} : { cipher: "aes-256-cbc", passphrase };
  return privateKey.export({ type: "pkcs8", format: "pem", ...encryption });
}

function publicKeysOf(text: string): readonly string[] | string {
  const keys = parsePrivateKeys(text, "K");
  return typeof keys === "string" ? keys : keys.map(({ publicKey }) => publicKey);
}

test("verifySignature accepts a signature made with a private key that ssh-keygen generated", () => {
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

test("a generated key pair whose public key starts with a zero byte is readable by Ciruela and by ssh-keygen", () => {
  const seed = Buffer.from("766cb53c753baedac5dc782593e04694b3bae3aed057ac2ff98cc1aef6413137", "hex");
  const { private: text, public: line } = keyPairOf(seed, "new");
  const expectedKey = "00e3b80cf9025b7f2555d62b7837bfcabc339b5933008bf33bcd98a55be0ceef";
  expect(publicKeysOf(text)).toEqual([expectedKey]);
  expect(line).toBe(`${printPublicKey(expectedKey as PublicKey)} new`);
  expect(parsePublicKeys("new.pub", Buffer.from(line))).toMatchObject({ keys: [expectedKey], problems: [] });
  const file = writeKeyFile("new", text);
  expect(execFileSync("ssh-keygen", ["-y", "-f", file], { encoding: "utf8" }).trim()).toBe(line);
});

test.each([
  ["unmodified", VECTOR_1],
  ["CRLF", VECTOR_1.replaceAll("\n", "\r\n")],
  ["no final newline", VECTOR_1.trim()],
  ["surrounding whitespace", `\n  ${VECTOR_1}\n\n`],
])("parsePrivateKeys returns the expected public key for a known private key: %s", (_, text) => {
  expect(publicKeysOf(text)).toEqual([PUBLIC_1]);
});

test("parses every PEM block in a file", () => {
  const found = publicKeysOf(VECTOR_1 + VECTOR_2);
  expect(found).toHaveLength(2);
  expect(found[0]).toBe(PUBLIC_1);
});

test("accepts a PKCS#8 key, and a base64-encoded key as stored in CI secrets", () => {
  const text = generatePkcs8Key("ed25519");
  const expectedKey = createPublicKey(text).export({ format: "jwk" }).x ?? "";
  expect(publicKeysOf(text)).toEqual([Buffer.from(expectedKey, "base64url").toString("hex")]);
  const folded = Buffer.from(VECTOR_1).toString("base64").replace(/.{76}/g, "$&\n");
  expect(publicKeysOf(folded)).toEqual([PUBLIC_1]);
});

/**
 * Loads an encrypted key, trying the given passphrases in turn. Returns the keys or the error, and the number of
 * prompts.
 */
function unlock(text: string, ...passphrases: readonly string[]): readonly [keys: unknown, asked: number] {
  let promptCount = 0;
  const prompt = () => passphrases[promptCount++] ?? null;
  const found = findPrivateKeys(
    { files: [writeKeyFile("locked", text)], variables: [] },
    {},
    { findInAgent: () => undefined, promptPassphrase: prompt },
  );
  return [found.problems[0]?.replace(home, "") ?? found.keys.map(({ publicKey }) => publicKey), promptCount];
}

/** Every cipher that `ssh -Q cipher` lists. */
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
])("decrypts a key encrypted with %s, and gives up after three wrong passphrases", (cipher) => {
  const file = writeKeyFile("vector", VECTOR_1);
  execFileSync("ssh-keygen", ["-q", "-p", "-a", "1", "-Z", cipher, "-P", "", "-N", "geheim", "-f", file]);
  const text = readFileSync(file, "utf8");
  expect(unlock(text, "falsch", "geheim")).toEqual([[PUBLIC_1], 2]);
  const wrong =
    "/locked: the passphrase was wrong 3 times: run the command again with the correct passphrase";
  expect(unlock(text, "a", "b", "c", "geheim")).toEqual([wrong, 3]);
});

test("reports an unsupported cipher without prompting for a passphrase", () => {
  const file = writeKeyFile("vector", VECTOR_1);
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

test("decrypts a PKCS#8 key with its passphrase", () => {
  const text = generatePkcs8Key("ed25519", "geheim");
  expect(unlock(text, "falsch", "geheim")).toEqual([[expect.stringMatching(/^[0-9a-f]{64}$/)], 2]);
});

test.each<[string, () => string]>([
  ["an ECDSA key", () => runSshKeygen("", "-t", "ecdsa")],
  ["an X25519 key in PKCS#8", () => generatePkcs8Key("x25519")],
  ["a passphrase", () => runSshKeygen("secret", "-t", "ed25519", "-a", "1")],
  ["no key", () => "PuTTY-User-Key-File-3: ssh-ed25519\n"],
  ["no content", () => ""],
])("the ssh-keygen command suggested for a file with %s never overwrites an existing file", (_, text) => {
  const file = writeKeyFile("key", text());
  for (const name of ["key_ed25519", "key_ciruela.pub", "key_2"]) writeKeyFile(name, "another key");
  const { problems } = findPrivateKeys({ files: [file, join(home, "key_ciruela")], variables: [] }, {});
  const suggested = problems.flatMap(
    (problem) => /ssh-keygen -t ed25519 -N '' -f ([^`]+)/.exec(problem)?.[1] ?? [],
  );
  expect(suggested).toHaveLength(2);
  for (const name of suggested)
    expect([name, existsSync(name), existsSync(`${name}.pub`)]).toEqual([name, false, false]);
});

const NEW_KEY_HINT = "create one with `ssh-keygen -t ed25519 -N '' -f K`";
const WRONG_TYPE_HINT =
  "but only ssh-ed25519 keys can sign: create one with `ssh-keygen -t ed25519 -N '' -f K_ed25519`";
const PASSPHRASE_ERROR =
  "protected by a passphrase: add it to an agent with `ssh-add`, or use -i with an unencrypted copy (`ssh-keygen -p -N '' -f COPY`) or a new key (`ssh-keygen -t ed25519 -N '' -f K_ciruela`)";
/** Returns the test key with a corrupted seed, so that its private and public halves no longer match. */
function createMismatchedKey(): string {
  const body = Buffer.from(VECTOR_1.replace(/-----[^\n]*-----/g, ""), "base64");
  const seed = body.indexOf(Buffer.from("000102030405060708090a0b0c0d0e0f", "hex"));
  expect(seed).toBeGreaterThan(0);
  body[seed] = 0xff;
  return `-----BEGIN OPENSSH PRIVATE KEY-----\n${body.toString("base64")}\n-----END OPENSSH PRIVATE KEY-----\n`;
}

const PUBLIC_KEY_ERROR =
  "this is a public key: use the file without .pub, or add that file to an agent with `ssh-add`";

test.each<[string, () => string, string]>([
  [
    "a blank file",
    () => " \n",
    "empty: put an OpenSSH private key here, or create one with `ssh-keygen -t ed25519 -N '' -f K`",
  ],
  ["other text", () => "hello\n", `not a private key: ${NEW_KEY_HINT}`],
  ["a public key", () => "ssh-ed25519 AAAA x\n", PUBLIC_KEY_ERROR],
  [
    "escaped newlines",
    () => VECTOR_1.trim().replaceAll("\n", "\\n"),
    'newlines are escaped as "\\n": use real newlines, as in `export VARIABLE="$(cat FILE)"`',
  ],
  [
    "a key on a single line",
    () => VECTOR_1.trim().replaceAll("\n", " "),
    'the key is on a single line: preserve its newlines, as in `export VARIABLE="$(cat FILE)"`',
  ],
  ["a passphrase", () => runSshKeygen("secret", "-t", "ed25519"), PASSPHRASE_ERROR],
  [
    "RSA with a passphrase, PEM",
    () => runSshKeygen("secret", "-t", "rsa", "-b", "2048", "-m", "PEM"),
    `a key of type ssh-rsa, ${WRONG_TYPE_HINT}`,
  ],
  ["RSA", () => runSshKeygen("", "-t", "rsa", "-b", "2048"), `a key of type ssh-rsa, ${WRONG_TYPE_HINT}`],
  [
    "RSA, PEM",
    () => runSshKeygen("", "-t", "rsa", "-b", "2048", "-m", "PEM"),
    `a key of type ssh-rsa, ${WRONG_TYPE_HINT}`,
  ],
  ["ECDSA", () => runSshKeygen("", "-t", "ecdsa"), `a key of type ecdsa-sha2-nistp256, ${WRONG_TYPE_HINT}`],
  ["PKCS#8 of another type", () => generatePkcs8Key("x25519"), `a key of type x25519, ${WRONG_TYPE_HINT}`],
  ["PKCS#8 with a passphrase", () => generatePkcs8Key("ed25519", "secret"), PASSPHRASE_ERROR],
  [
    "PKCS#8, damaged",
    () => generatePkcs8Key("ed25519").replace("MC4C", "MC4D"),
    "damaged (it is not a PKCS#8 key): copy the file again",
  ],
  [
    "a key without BEGIN and END lines",
    () => VECTOR_1.replace(/-----.*-----\n/g, ""),
    "the BEGIN and END lines are missing: copy the whole file",
  ],
  [
    "a PEM label with control characters",
    () => `-----BEGIN \u001b[2J${"x".repeat(500)}-----\n-----END x-----\n`,
    `a key of type ${JSON.stringify(`\u001b[2J${"x".repeat(56)}`)}..., ${WRONG_TYPE_HINT}`,
  ],
  ["a truncated key", () => VECTOR_1.slice(0, 200), "truncated before the END line: copy the whole file"],
  [
    "a key with a missing line",
    () => VECTOR_1.split("\n").toSpliced(2, 1).join("\n"),
    "damaged (it is truncated, or not an OpenSSH key): copy the file again",
  ],
  [
    "an OpenSSH file with zero keys",
    () =>
      readFileSync(
        new URL("../../../../fuzz/parsers/corpus/keys/3d06486da21a.bin", import.meta.url),
        "latin1",
      ),
    "damaged (it is truncated, or not an OpenSSH key): copy the file again",
  ],
  [
    "mismatched public and private halves",
    createMismatchedKey,
    "damaged (its public and private halves do not match): copy the file again",
  ],
  [
    "a valid key followed by an encrypted one",
    () => VECTOR_1 + runSshKeygen("secret", "-t", "ed25519"),
    PASSPHRASE_ERROR,
  ],
])("the private key parser returns the expected error message and remedy for %s", (_, text, message) => {
  expect(publicKeysOf(text())).toBe(message);
});

test("searches the default key locations in the order that --help lists, and removes duplicates", () => {
  let help = "";
  const client = describeClient("", (text) => (help += text));
  client.commands.find((command) => command.name() === "sync")?.outputHelp();
  const locations = /CIRUELA_KEY, ~\/.ssh\/id_ed25519, ~\/.ssh\/id_ciruela, ~\/.ciruela\/id_ed25519;/;
  expect(help.replace(/\s+/g, " ")).toMatch(locations);
  writeKeyFile(".ssh/id_ed25519", VECTOR_2);
  writeKeyFile(".ssh/id_ciruela", VECTOR_1);
  writeKeyFile(".ciruela/id_ed25519", VECTOR_2);
  const found = findPrivateKeys({ files: [], variables: [] }, { HOME: home });
  expect(found.problems).toEqual([]);
  expect(found.keys.length).toBe(2);
  expect(found.keys[1]?.publicKey).toBe(PUBLIC_1);
  const withVariable = findPrivateKeys({ files: [], variables: [] }, { HOME: home, CIRUELA_KEY: VECTOR_1 });
  expect(withVariable.keys[0]?.publicKey).toBe(PUBLIC_1);
  expect(withVariable.keys.length).toBe(2);
  expect(findPrivateKeys({ files: [], variables: [] }, {})).toEqual({ keys: [], problems: [], warnings: [] });
});

test("reports an inaccessible home directory only if there is no other key", () => {
  // Unlike a directory without permissions, a regular file also stops root.
  const environment = { HOME: writeKeyFile("file", "") };
  const defaults = { files: [], variables: [] };
  expect(findPrivateKeys(defaults, { ...environment, CIRUELA_KEY: VECTOR_1 })).toMatchObject({
    keys: [{ publicKey: PUBLIC_1 }],
    problems: [],
  });
  const agent = { findInAgent: () => undefined, promptPassphrase: () => null, hasAgentKeys: true };
  expect(findPrivateKeys(defaults, environment, agent).problems).toEqual([]);
  expect(findPrivateKeys(defaults, environment).problems).toEqual([expect.stringContaining("check HOME")]);
});

test("reports an error when a default key exists but is unusable", () => {
  const file = writeKeyFile(".ssh/id_ed25519", runSshKeygen("secret", "-t", "ed25519"));
  const { problems } = findPrivateKeys({ files: [], variables: [] }, { HOME: home, CIRUELA_KEY: "" });
  expect(problems).toEqual([
    "variable CIRUELA_KEY: empty: put an OpenSSH private key here, or create one with `ssh-keygen -t ed25519 -N '' -f FILE`",
    `${file}: ${PASSPHRASE_ERROR.replace(" K_ciruela", ` ${file}_ciruela`).replace("f K", `f ${file}`)}`,
  ]);
});

test("findPrivateKeys ignores the default locations when key files or variables are named, and reports those that are missing", () => {
  writeKeyFile(".ssh/id_ed25519", "broken");
  const given = writeKeyFile("given", VECTOR_1);
  const choice = { files: [given, join(home, "none")], variables: ["TWO", "NONE"] };
  const found = findPrivateKeys(choice, { HOME: home, CIRUELA_KEY: "broken", TWO: VECTOR_2 });
  expect(found.keys.map(({ publicKey }) => publicKey === PUBLIC_1)).toEqual([true, false]);
  expect(found.problems).toEqual([
    `${home}/none: no such file: create a key with \`ssh-keygen -t ed25519 -N '' -f ${home}/none\``,
    "variable NONE: not set: set it to the contents of a private key file",
  ]);
});

test("findPrivateKeys warns about a key file that other users can read, and rejects a directory or FIFO without blocking", () => {
  const open = writeKeyFile("it's open", VECTOR_1, 0o644);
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
