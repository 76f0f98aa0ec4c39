/** Tests scans with `--copy-outside-links` on the layouts of certbot, a model cache and pnpm. */
import { generateKeyPairSync } from "node:crypto";
import { mkdirSync, mkdtempSync, rmSync, symlinkSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { afterEach, beforeEach, expect, test } from "vitest";
import { scanDirectoryIndex } from "../../../../../adapters/client/local/local-index.ts";
import { excludingStorage } from "../../../../../adapters/client/local/source-exclusions.ts";
import type { Reporter } from "../../../../../adapters/client/report/reporter.ts";
import { entryOf } from "../../../../../kernel/core/index/accessors.ts";
import { writeFileTree } from "../../../../support/rig/cluster-rig.ts";

let base: string;
let lines: string[];
const note = (line: string): void => void lines.push(line.replaceAll(`${base}/`, ""));
const reporter = { note, data: note, report() {} } as unknown as Reporter;

beforeEach(() => {
  base = mkdtempSync(join(tmpdir(), "ciruela-outside-"));
  lines = [];
});
afterEach(() => rmSync(base, { recursive: true }));

function createLinks(links: Readonly<Record<string, string>>): void {
  for (const [path, target] of Object.entries(links)) {
    mkdirSync(dirname(join(base, path)), { recursive: true });
    symlinkSync(target, join(base, path));
  }
}

function scan(source: string, ...exclude: readonly string[]): ReturnType<typeof scanDirectoryIndex> {
  const options = { exclude, copyOutsideLinks: true };
  return scanDirectoryIndex(join(base, source), reporter, excludingStorage(options, reporter), options);
}

/** Returns each file as `PATH` and each link as `PATH>TARGET`, or the error message. */
async function listed(source: string, ...exclude: readonly string[]): Promise<readonly string[] | string> {
  const index = await scan(source, ...exclude);
  if (!index.ok) return index.detail;
  return Array.from({ length: index.value.entryCount }, (_, at) => entryOf(index.value, at))
    .filter(({ kind }) => kind !== "directory")
    .map((entry) => (entry.kind === "link" ? `${entry.path}>${entry.target}` : entry.path));
}

test("gives a snapshot the image ID of a directory of copies", async () => {
  const [config, weights] = ["{}", "w".repeat(100_000)];
  writeFileTree(base, { "blobs/1": config, "blobs/2": weights });
  createLinks({ "snap/a/caf\u00e9.json": "../../blobs/1", "snap/a/onnx/model": "../../../blobs/2" });
  createLinks({ "snap/a/same.json": "./../../blobs/1", latest: "snap/a" });
  writeFileTree(base, {
    "copy/caf\u00e9.json": config,
    "copy/same.json": config,
    "copy/onnx/model": weights,
  });
  const [linked, copied] = [await scan("latest"), await scan("copy")];
  expect(linked.ok && linked.value.image).toBe(copied.ok ? copied.value.image : copied.detail);
  expect(lines).toEqual([]);
});

test("refuses a copied private key under the path of its link", async () => {
  const key = generateKeyPairSync("ed25519").privateKey.export({ type: "pkcs8", format: "pem" });
  writeFileTree(base, { "archive/site/privkey2.pem": key });
  createLinks({ "live/site/privkey.pem": "../../archive/site/privkey2.pem" });
  expect(await listed("live/site", "!privkey.pem")).toEqual(["/privkey.pem"]);
  expect(lines).toEqual([]);
  expect(await listed("live/site")).toMatch(/a private key \("\S+live\/site\/privkey.pem"\)/);
});

test("copies a workspace package with exclusions, and keeps the links that still work", async () => {
  writeFileTree(base, { "lib/cli.js": "", "lib/cli.map": "", "lib/x": "", "lib/.ciruelaignore": "/x" });
  writeFileTree(base, { "store/dep/index.js": "", "app/main.js": "", beside: "" });
  createLinks({
    "app/absolute": "/etc/hostname",
    "app/climbs": "modules/lib/../beside",
    "app/modules/.bin/cli": "../lib/cli.js",
    "app/modules/lib": "../../lib",
    "lib/alias.js": "cli.js",
    "lib/main.js": "../app/main.js",
    "lib/modules/dep": "../../store/dep",
  });
  expect(await listed("app", "*.map", ".ciruelaignore")).toEqual([
    "/absolute>/etc/hostname",
    "/climbs",
    "/main.js",
    "/modules/.bin/cli>../lib/cli.js",
    "/modules/lib/alias.js>cli.js",
    "/modules/lib/cli.js",
    "/modules/lib/main.js",
    "/modules/lib/modules/dep/index.js",
  ]);
  expect(lines).toEqual([]);
});

test("refuses outside links without a target, and keeps those that a pattern names", async () => {
  createLinks({ "src/gone": "../nothing", "src/loop": "../loop", loop: "loop", "src/self": "self" });
  expect(await listed("src")).toMatch(/gone" leaves the source, .*loop" .*missing targets/);
  expect(await listed("src", "!gone", "!loop")).toEqual(["/gone>../nothing", "/loop>../loop", "/self>self"]);
});

test.each([
  [{ "src/back": ".." }, "/back"],
  [{ "src/back": "../src" }, "/back"],
  [{ "src/a": "../a", "a/b": "../b", "b/back": "../a" }, "/a/b/back"],
])("refuses the endless copy of %j unless the link is excluded", async (links, path) => {
  createLinks(links);
  expect(await listed("src")).toMatch(
    new RegExp(`a directory that contains it.*exclude the link .* at ${path}\\)$`),
  );
  expect(await listed("src", "back")).toEqual([]);
});
