/**
 * Tests loading a whole configuration directory from real files: base directories, keys and peers, with their errors
 * and warnings.
 */
import { execFileSync } from "node:child_process";
import { mkdirSync, mkdtempSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join, resolve } from "node:path";
import { afterEach, beforeEach, expect, test } from "vitest";
import { loadConfigDirectory, readPeers } from "../../../../../adapters/daemon/config/load-config.ts";
import { readKeyFiles, buildKeyRing } from "../../../../../adapters/daemon/config/credentials/key-files.ts";
import {
  describeAccessError,
  describeHiddenDirectory,
} from "../../../../../adapters/daemon/config/warnings/directory-warnings.ts";
import { formatConfigProblem } from "../../../../../adapters/config/config-problem.ts";

const KEY_1 = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIAOhB7/zzhC+HXDdGOdLwJln5NYwm6UNXx3chmQSVTG4 one\n";
const HEX_1 = "03a107bff3ce10be1d70dd18e74bc09967e4d6309ba50d5f1ddc8664125531b8";
const VALID_CONFIG = "directory: /srv/a\nappend-only: true\nnum-levels: 1\n";

let base = "";
let directory = "";
beforeEach(() => {
  base = mkdtempSync(join(tmpdir(), "config-"));
  directory = join(base, "etc");
  mkdirSync(directory);
});
afterEach(() => rmSync(base, { recursive: true }));

function write(files: Readonly<Record<string, string | Uint8Array>>): void {
  for (const [name, text] of Object.entries(files)) {
    mkdirSync(dirname(join(directory, name)), { recursive: true });
    writeFileSync(join(directory, name), text);
  }
}

function readKeys(path: string) {
  const { files, ...rest } = readKeyFiles(path);
  return { keys: buildKeyRing(files), ...rest };
}

/** Loads the configuration and returns its messages, with paths relative to the configuration directory. */
function read(): { ok: boolean; problems: string[]; warnings: string[] } {
  const result = loadConfigDirectory(directory, join(base, "db"));
  const stripDirectory = (message: string): string => message.replaceAll(`${directory}/`, "");
  return {
    ok: result.ok,
    problems: result.ok ? [] : result.problems.map(formatConfigProblem).map(stripDirectory),
    warnings: result.warnings.map(formatConfigProblem).map(stripDirectory),
  };
}

test("loading the configuration returns the base directories in sorted order, the keys and the peers, and ignores backup files", () => {
  write({
    "configs/b.yaml": `${VALID_CONFIG.replace("/srv/a", "/srv/b")}upload-keys: [ci]\n`,
    "configs/a.yaml": VALID_CONFIG,
    "configs/a b.yaml": VALID_CONFIG.replace("/srv/a", "/srv/ab"),
    "configs/.hidden.yaml": "no",
    "configs/c.yaml.bak": "no",
    "configs/c.yaml~": "no",
    "configs/#c.yaml#": "no",
    "keys/ci.key": KEY_1,
    "keys/README": "no key",
    "master.key": "# no keys\n",
    "peers.txt": "10.0.0.1\n",
  });
  const result = loadConfigDirectory(directory, join(base, "db"));
  expect(result).toMatchObject({ ok: true, warnings: [] });
  if (!result.ok) return;
  expect(result.config.directories.map(({ key, root }) => [key, root])).toEqual([
    ["a", "/srv/a"],
    ["a b", "/srv/ab"],
    ["b", "/srv/b"],
  ]);
  expect(result.config.keys).toEqual({
    master: [],
    named: new Map([["ci", [HEX_1]]]),
    ending: [],
    comments: new Map([[HEX_1, "one"]]),
  });
  expect(result.config.peers).toEqual([{ text: "10.0.0.1", host: "10.0.0.1", port: null }]);
});

test("warns when enforce-download-keys names a missing base directory, or download-keys names a missing key", () => {
  write({
    "configs/a.yaml": `${VALID_CONFIG}download-keys: [ci, ci, gone]\n`,
    "keys/ci.key": KEY_1,
    "peers.txt": "",
  });
  expect(read().warnings).toHaveLength(1);
  write({ "server.yaml": "enforce-download-keys: [a, b]\n" });
  const { warnings } = read();
  expect(warnings.map((each) => each.replace(/: put.*/, ""))).toEqual([
    'server.yaml:1:28: enforce-download-keys lists "b", which is not a base directory on this server: use the name of a file in configs/ without the .yaml extension',
    'configs/a.yaml:4:25: key "gone" in download-keys not found',
  ]);
  const result = loadConfigDirectory(directory, join(base, "db"));
  expect(result).toMatchObject({
    config: {
      directories: [{ downloadKeys: ["ci", "gone"] }],
      settings: { enforceDownloadKeys: ["a", "b"] },
    },
  });
});

test("keys in retired-keys/ load under the same names as active keys, and each must have an expiry date", () => {
  const dated = `expiry-time="20260101Z" ${KEY_1}`;
  const until = Date.UTC(2026, 0, 1);
  write({
    "configs/a.yaml": `${VALID_CONFIG}upload-keys: [gone]\n`,
    "peers.txt": "",
    "keys/ci.key": dated,
    "retired-keys/master.key": dated,
    "retired-keys/gone.key": dated,
  });
  const result = loadConfigDirectory(directory, join(base, "db"));
  expect(result).toMatchObject({ ok: true, toleratedProblems: [] });
  if (!result.ok) return;
  expect(result.config.keys.ending).toEqual([
    { key: HEX_1, until, name: "ci", uploads: true },
    { key: HEX_1, until, name: "gone", uploads: false },
    { key: HEX_1, until, name: null, uploads: false },
  ]);
  write({ "retired-keys/master.key": KEY_1 });
  const remedy = 'put expiry-time="YYYYMMDDZ" and a space before each key';
  expect(read().problems).toEqual([
    `retired-keys/master.key:1:1: 1 of its keys have no expiry date: ${remedy}`,
  ]);
});

test("accepts an empty or missing configuration directory, and warns that there are no base directories or peers", () => {
  const warnings = [
    "configs:1:1: no such directory: the server has nothing to serve; create the directory and add a NAME.yaml file to it",
    "peers.txt:1:1: no such file: this server has no peers; list the other servers in this file, one per line",
  ];
  expect(read()).toEqual({ ok: true, problems: [], warnings });
  rmSync(directory, { recursive: true });
  expect(read()).toEqual({ ok: true, problems: [], warnings });
});

test("follows symlinks inside the configuration directory, as used by mounted secrets", () => {
  write({ "keys/..2024/ci.key": KEY_1, "..2024/master.key": KEY_1, "peers.txt": "" });
  symlinkSync("..2024", join(directory, "keys/..data"));
  symlinkSync("..data/ci.key", join(directory, "keys/ci.key"));
  symlinkSync("..2024", join(directory, "..data"));
  symlinkSync("..data/master.key", join(directory, "master.key"));
  expect(readKeys(directory)).toEqual({
    keys: {
      master: [HEX_1],
      named: new Map([["ci", [HEX_1]]]),
      ending: [],
      comments: new Map([[HEX_1, "one"]]),
    },
    problems: [],
    warnings: [],
  });
});

test("loading the configuration reports the errors of all its files, not only the first error", () => {
  write({
    "configs/a.yaml": `${VALID_CONFIG}upload-keys: [missing]\n`,
    "configs/b.yaml": "num-levels: 0\n",
    "configs/x.yml": VALID_CONFIG,
    "keys/ci.key": `nonsense\n${KEY_1}`,
    "master.key": "ecdsa-sha2-nistp256 AAAA\n",
    "peers.txt": "10.0.0.1\nhttp://a\n",
  });
  mkdirSync(join(directory, "configs/d.yaml"));
  writeFileSync(join(base, "outside"), KEY_1);
  symlinkSync("../../outside", join(directory, "keys/out.key"));
  symlinkSync("nowhere", join(directory, "keys/dangling.key"));
  symlinkSync("loop.key", join(directory, "keys/loop.key"));
  writeFileSync(join(directory, "keys/large.key"), Buffer.alloc(1024 * 1024 + 1));
  execFileSync("mkfifo", [join(directory, "keys/pipe.key")]);
  const advice = "use the line from a .pub file created by `ssh-keygen -t ed25519`";
  expect(read()).toEqual({
    ok: false,
    problems: [
      'configs/b.yaml:1:1: directory is missing: add a line "directory: /srv/images"',
      'configs/b.yaml:1:1: append-only is missing: add a line "append-only: true"',
      'configs/b.yaml:1:13: num-levels is "0": use a number from 1 to 16; the 0.6.12 documentation mentions 0, but it never worked',
      "configs/d.yaml:1:1: not a regular file: replace it with a regular file",
      `master.key:1:1: unsupported key type "ecdsa-sha2-nistp256": ${advice}`,
      `keys/ci.key:1:1: not a key: "nonsense": ${advice}`,
      "keys/dangling.key:1:1: a symbolic link to a missing file: remove it, or fix its target",
      "keys/large.key:1:1: larger than 1048576 bytes: reduce its size",
      "keys/loop.key:1:1: a symbolic link loop: replace it with a regular file",
      "keys/out.key:1:1: a symbolic link to a file outside its directory: copy the file into the directory",
      "keys/pipe.key:1:1: not a regular file: replace it with a regular file",
      'configs/a.yaml:4:15: key "missing" not found: put the public key in keys/missing.key',
    ],
    warnings: [
      "configs/x.yml:1:1: ignored: only *.yaml files are read: rename it to x.yaml",
      'peers.txt:2:1: expected a host, but found the URL "http://a", line skipped: write one host name or address per line, such as web1.example.org, 10.0.0.1, ::1 or [::1]:24783',
    ],
  });
});

test("skips only the lines of peers.txt and of a key file that contain a NUL byte", () => {
  write({ "peers.txt": "web1\nweb\0\0\nweb3\n", "master.key": `\0\0\n${KEY_1}` });
  const what = "the line contains a NUL byte";
  expect(readPeers(directory)).toMatchObject({
    peers: [{ text: "web1" }, { text: "web3" }],
    skipped: [{ line: 2, col: 4, what }],
    problems: [],
  });
  expect(readKeys(directory)).toMatchObject({ keys: { master: [HEX_1] }, problems: [{ line: 1, what }] });
});

test("peers.txt may have CR line endings, and the error for a UTF-16 peers.txt names the encoding", () => {
  write({ "configs/a.yaml": VALID_CONFIG, "peers.txt": "# two\r10.0.0.1\r10.0.0.2\r" });
  expect(readPeers(directory).peers.map(({ text }) => text)).toEqual(["10.0.0.1", "10.0.0.2"]);
  write({ "peers.txt": Buffer.from("\ufeff10.0.0.1\r\n", "utf16le") });
  expect(readPeers(directory).problems).toEqual([
    expect.objectContaining({ what: expect.stringMatching(/UTF-16/) }),
  ]);
  expect(read()).toMatchObject({
    ok: true,
    warnings: [expect.stringMatching(/^peers\.txt:1:1: encoded as UTF-16/)],
  });
});

test("loading the configuration fails for a non-UTF-8 file name, a regular file named keys, and two configs for the same directory", () => {
  write({ "configs/a.yaml": VALID_CONFIG, "configs/b.yaml": VALID_CONFIG, "peers.txt": "", keys: "a file" });
  writeFileSync(
    Buffer.concat([Buffer.from(`${directory}/configs/`), Buffer.from([0xff]), Buffer.from(".yaml")]),
    VALID_CONFIG,
  );
  expect(read()).toEqual({
    ok: false,
    problems: [
      "configs/\ufffd.yaml:1:1: the file name is not valid UTF-8: rename the file",
      "keys:1:1: not a directory: create a directory that the server's user can read",
    ],
    warnings: [
      'configs/b.yaml:1:1: uses the same directory as "a": give each its own directory: their versions would be mixed up',
    ],
  });
});

test("warns when one base directory is inside another, but not when their names only share a prefix", () => {
  const configFor = (root: string) => `directory: ${root}\nappend-only: false\nnum-levels: 1\n`;
  const warningsOf = (a: string, b: string) => {
    write({ "configs/a.yaml": configFor(a), "configs/b.yaml": configFor(b), "peers.txt": "" });
    return read().warnings;
  };
  const expected = [
    'configs/b.yaml:1:1: the directory overlaps the directory of "a": give each its own directory: a deployment to the outer directory could delete the inner one',
  ];
  expect(warningsOf("/srv/site", "/srv/site/sub")).toEqual(expected);
  expect(warningsOf("/srv/site/sub", "/srv/site")).toEqual(expected);
  expect(warningsOf("/srv/site", "/srv/site2")).toEqual([]);
});

test("warns about base directories that overlap through a symlink", () => {
  mkdirSync(join(base, "site"));
  symlinkSync("site", join(base, "link"));
  const configFor = (name: string) => VALID_CONFIG.replace("/srv/a", join(base, name));
  write({
    "configs/a.yaml": configFor("site"),
    "configs/b.yaml": configFor("link"),
    "configs/c.yaml": configFor("link/new"),
  });
  write({ "peers.txt": "" });
  expect(read().warnings).toEqual([
    expect.stringContaining('b.yaml:1:1: uses the same directory as "a"'),
    expect.stringContaining('c.yaml:1:1: the directory overlaps the directory of "a"'),
    expect.stringContaining('c.yaml:1:1: the directory overlaps the directory of "b"'),
  ]);
});

test.each([
  ["db", "is the database directory"],
  ["db/signatures", "is inside the database directory"],
  ["link", "is the database directory"],
  ["link/not/there", "is inside the database directory"],
  ["etc", "is the configuration directory"],
  ["etc/configs", "is inside the configuration directory"],
  [".", "contains the database directory"],
  ["/", "contains the configuration directory"],
])("rejects a base directory that overlaps the database or configuration directory: %s", (name, message) => {
  mkdirSync(join(base, "db"));
  symlinkSync("db", join(base, "link"));
  write({ "configs/a.yaml": VALID_CONFIG.replace("/srv/a", resolve(base, name)), "peers.txt": "" });
  const { ok, problems } = read();
  expect(ok).toBe(false);
  expect(problems).toContainEqual(
    expect.stringMatching(`^configs/a\\.yaml:1:1: directory "[^"]*" ${message} "`),
  );
});

test("readKeyFiles returns the valid keys of a file that also has invalid lines", () => {
  write({ "keys/ci.key": `nonsense\n${KEY_1}` });
  const { keys, problems } = readKeys(directory);
  expect(keys.named.get("ci")).toEqual([HEX_1]);
  expect(problems.length).toBe(1);
});

test("names the systemd setting that hides a base directory, but only to a service", () => {
  const service = { INVOCATION_ID: "1" };
  expect(describeHiddenDirectory("/home/www", "EACCES", service)?.[1]).toMatch(/^set ProtectHome=false /);
  expect(describeHiddenDirectory("/var/tmp/www", "ENOENT", service)?.[1]).toMatch(/^set PrivateTmp=false /);
  expect(describeHiddenDirectory("/homes/www", "EACCES", service)).toBeNull();
  expect(describeHiddenDirectory("/home/www", "EACCES", {})).toBeNull();
});

test("describeAccessError suggests systemd's ReadWritePaths= for EROFS, and a permissions change for EACCES", () => {
  expect(describeAccessError("EROFS").join(": ")).toMatch(/^read-only: .*ReadWritePaths=/);
  expect(describeAccessError("EACCES").join(": ")).toMatch(
    /^cannot be used \(EACCES\): give the server's user /,
  );
});

test.each([
  ["directories: {a: {versions-directory: BASE/a-versions}}", null],
  ["directories: {a: {versions-directory: none}}", null],
  ["versions-directory: BASE/a-versions", /is set for all base directories.*move it to directories/],
  ["directories: {a: {versions-directory: a-versions}}", /use an absolute path/],
  ["directories: {a: {versions-directory: BASE/missing}}", null],
  ["directories: {a: {versions-directory: BASE/missing/too}}", null],
  [
    "directories: {a: {versions-directory: BASE/dangling}}",
    /^server.yaml:1:\d+: .* does not exist.*create it/,
  ],
  ["directories: {a: {versions-directory: /dev/missing}}", /is on another mount/],
  ["directories: {a: {versions-directory: BASE/a/old}}", /is inside the base directory of .a./],
  ["directories: {a: {versions-directory: BASE/b}}", /is the base directory of .b./],
  ["directories: {a: {versions-directory: BASE/db/v}}", /is inside the database directory/],
  ["directories: {a: {versions-directory: /dev}}", /is on another mount/],
  [
    "directories: {a: {versions-directory: BASE/a-versions}, b: {versions-directory: BASE/a-versions}}",
    /is the versions directory of .a./,
  ],
])("validates %s", (text, problem) => {
  for (const name of ["a", "b", "a-versions"]) mkdirSync(join(base, name));
  symlinkSync("unmounted", join(base, "dangling"));
  for (const key of ["a", "b"])
    write({ [`configs/${key}.yaml`]: VALID_CONFIG.replace("/srv/a", join(base, key)) });
  write({ "server.yaml": text.replaceAll("BASE", base) });
  expect(read().problems).toEqual(problem === null ? [] : [expect.stringMatching(problem)]);
});

test.each([
  [0o700, 0],
  [0o755, 1],
])("warns if the versions directory of a private base directory has the mode %d", (mode, count) => {
  mkdirSync(join(base, "a"), { mode: 0o700 });
  mkdirSync(join(base, "v"), { mode });
  write({
    "configs/a.yaml": VALID_CONFIG.replace("/srv/a", join(base, "a")),
    "server.yaml": `directories: {a: {versions-directory: ${base}/v}}`,
  });
  const { optionWarnings } = loadConfigDirectory(directory, join(base, "db")).config;
  expect(optionWarnings.filter(({ what }) => what.includes("is private"))).toHaveLength(count);
});
