/** Tests which files of a real directory `sync` and `patch --put` refuse to publish. */
import { generateKeyPairSync } from "node:crypto";
import { chmodSync, mkdtempSync, rmSync, symlinkSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, describe, expect, test, vi } from "vitest";
import { expandPatch } from "../../../../../adapters/cli/workflows/patch/patch-staging.ts";
import { createTreeFilters } from "../../../../../adapters/cli/workflows/patch/tree-filter.ts";
import { scanDirectoryIndex } from "../../../../../adapters/client/local/local-index.ts";
import { excludingStorage } from "../../../../../adapters/client/local/source-exclusions.ts";
import { newClusterKey } from "../../../../../adapters/crypto/auth/cluster-key.ts";
import { newKeyPair } from "../../../../../adapters/crypto/ssh-keys/generate-key-pair.ts";
import { filesOf } from "../../../../../kernel/client/deployment/retain/retain-plan.ts";
import { byteStringOfText } from "../../../../../kernel/core/base/text.ts";
import { writeFileTree } from "../../../../support/rig/cluster-rig.ts";

const KEY = generateKeyPairSync("ed25519").privateKey.export({ type: "pkcs8", format: "pem" });

let base: string;
let source: string;
let notes: string[];
const reporter = { note: (line) => notes.push(line), data() {}, report() {} };
beforeEach(() => {
  base = mkdtempSync(join(tmpdir(), "ciruela-secrets-"));
  source = writeFileTree(join(base, "src"), { "index.html": "page" });
  notes = [];
  vi.stubEnv("XDG_CACHE_HOME", join(base, "cache"));
});
afterEach(() => {
  vi.unstubAllEnvs();
  rmSync(base, { recursive: true });
});

/** Each of these returns the published files, or the refusal with paths that are relative to the source. */
async function sync(exclude = [], more = {}) {
  const options = { exclude, ...more };
  const index = await scanDirectoryIndex(source, reporter, excludingStorage(options, reporter), options);
  return index.ok ? filesOf(index.value) : index.detail.replaceAll(`${source}/`, "");
}
async function patch(exclude = []) {
  const change = { kind: "put", local: byteStringOfText(source), path: "" };
  const expanded = await expandPatch([change], undefined, createTreeFilters({ exclude }, reporter));
  if (!expanded.ok) return expanded.detail.replaceAll(`${source}/`, "");
  return expanded.value.edits.filter(({ kind }) => kind === "put").map(({ path }) => path);
}

describe.each([
  ["sync", sync],
  ["patch --put", patch],
])("%s", (_, publish) => {
  test.each([
    [".env", "A=1", "environment settings"],
    ["api/.env.production", "A=1", "environment settings"],
    ["tls.pem", KEY, "a private key"],
    ["tls.key", KEY.replaceAll("\n", "\r\n"), "a private key"],
    ["ops/deploy", newKeyPair("ci").private, "a private key"],
    ["service-account.json", JSON.stringify({ private_key: KEY }, null, 2), "a private key"],
    ["cluster.key", newClusterKey().line, "a cluster key"],
    [".npmrc", "//registry.example.org/:_authToken=secret\n", "a password or token"],
    [".netrc", "machine example.org\n  login ci\n  password secret\n", "a password or token"],
    [".ciruelaignore.txt", "*.map", "an ignore file that has no effect"],
    ["node_modules/.env", "A=1", "environment settings"],
  ])("refuses %s, and publishes it with the pattern that the refusal prints", async (name, text, cause) => {
    writeFileTree(source, { [name]: text });
    const refusal = await publish();
    expect(refusal).toContain(`would publish ${cause}`);
    expect(refusal).toContain(`("${name}")`);
    expect(await publish([/'(!.*)'$/.exec(refusal)[1]])).toContain(`/${name}`);
    expect(await publish([`/${name}`])).toEqual(["/index.html"]);
  });

  test.each([
    [".env.example", "A=1"],
    [".env.local.sample", "A=1"],
    [".env/pyvenv.cfg", "home = /usr/bin"],
    [".npmrc", "save-exact=true\n; _authToken=old\n//registry.example.org/:_authToken=${NPM_TOKEN}\n"],
    ["keys.md", `A key starts with\n-----BEGIN PRIVATE KEY-----\nand so on. ${"x".repeat(99)}`],
    ["id_ed25519.pub", newKeyPair("ci").public],
    ["node_modules/@scope/tls/test/server.key", KEY],
    ["node_modules/queue/.env", "A=1"],
    ["venv/lib/python3.15/site-packages/web/test/test.key", KEY],
  ])("publishes %s without a message", async (name, text) => {
    writeFileTree(source, { [name]: text });
    expect([await publish(), notes]).toEqual([expect.arrayContaining([`/${name}`]), []]);
  });

  test("tells the packages of `pip install --target` from the application's own files", async () => {
    writeFileTree(source, {
      "proxy_tool-1.0.dist-info/RECORD": "",
      "proxytool/ca.key": KEY,
      "Other/tests/server.key": KEY,
      "config/server.key": KEY,
    });
    expect(await publish()).toContain('a private key ("config/server.key");');
  });

  test("finds a key behind more plausible names than it reads", async () => {
    writeFileTree(source, Object.fromEntries(Array.from({ length: 510 }, (_, at) => [`a-key-${at}`, "x"])));
    writeFileTree(source, { "z/id_ed25519": KEY });
    expect(await publish()).toContain('a private key ("z/id_ed25519")');
  });

  test("names every cause at once", async () => {
    writeFileTree(source, { ".env": "A=1", "tls.pem": KEY, ".ciruelaignore": "./notes\n" });
    expect(await publish()).toMatch(
      /settings \(".env"\), and a private key .*; \.ciruelaignore:1: the pattern/,
    );
  });

  test("leaves out Git data, and reports that unless the user has excluded it", async () => {
    writeFileTree(source, { ".git/config": "url", "module/.git": "gitdir: ../.git" });
    expect(await publish([".git"])).toEqual(["/index.html"]);
    expect(notes).toEqual([]);
    expect(await publish()).toEqual(["/index.html"]);
    expect(notes).toEqual([expect.stringMatching(/leaves out Git data: "\S+\.git\/?", "\S+\.git\/?"; /)]);
    expect(await publish(["!.git"])).toEqual(expect.arrayContaining(["/.git/config", "/module/.git"]));
  });

  test.each([
    [
      ["*", "!www/", "!www/**"],
      ["Git data", "environment"],
    ],
    [
      ["!www", "!.*", "!.env*", "!.gi?/", "![.]env"],
      ["Git data", "environment"],
    ],
    [["!.env", "!www/**"], ["Git data"]],
    [["!**/.env", "!/www/.git/"], []],
  ])("with the patterns %j, refuses the secrets that none of them names: %j", async (patterns, causes) => {
    writeFileTree(source, { "www/.env": "A=1", "www/.git/HEAD": "main" });
    const results = [await publish(patterns)];
    writeFileTree(source, { ".ciruelaignore": patterns.join("\n") });
    results.push(await publish());
    for (const result of results)
      expect(["Git data", "environment"].filter((cause) => String(result).includes(cause))).toEqual(causes);
  });

  test.each([
    ["a private file", { "config/db.yml": 0o600 }, "config/db.yml"],
    ["a private directory", { config: 0o700 }, "config"],
    ["a private file in a private root", { ".": 0o700, "config/db.yml": 0o400 }, "config/db.yml"],
    ["a file that the group may read", { "config/db.yml": 0o640 }, null],
    ["an empty private file", { lock: 0o600 }, null],
    ["a tree that was built with umask 077", { ".": 0o700, config: 0o700, "index.html": 0o600 }, null],
  ])("judges the modes of %s", async (_, modes, refused) => {
    writeFileTree(source, { "config/db.yml": "password", lock: "" });
    for (const [name, mode] of Object.entries(modes)) chmodSync(join(source, name), mode);
    const expected = refused === null ? "/config/db.yml" : `only their owner may read ("${refused}")`;
    expect(await publish()).toContain(expected);
    expect(await publish([`!/${refused}`])).toContain("/config/db.yml");
  });
});

test("refuses the secrets of a workspace's package that --copy-outside-links copies into node_modules", async () => {
  writeFileTree(base, { "packages/api/.env": "A=1", "src/node_modules/other/index.js": "" });
  symlinkSync("../../packages/api", join(source, "node_modules/api"));
  expect(await sync([], { copyOutsideLinks: true })).toContain('settings ("node_modules/api/.env")');
});

test("accepts the private listing in a downloaded model, but not the token of Hugging Face", async () => {
  const [listing, token] = [".cache/huggingface/trees/1110a243.json", ".cache/huggingface/token"];
  writeFileTree(source, { "config.json": "{}", [listing]: "{}", [token]: "hf_x" });
  for (const name of [listing, token]) chmodSync(join(source, name), 0o600);
  expect(await sync([])).toContain(`only their owner may read ("${token}")`);
});
