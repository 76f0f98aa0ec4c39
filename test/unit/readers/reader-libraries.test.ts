/**
 * Tests the Node and Python reader libraries while the directory that they read is replaced and removed.
 *
 * @module-tag full
 */
import { spawn, spawnSync } from "node:child_process";
import {
  copyFileSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { createInterface } from "node:readline";
import { expect, test } from "vitest";
import {
  locationAt,
  populateTree,
  createRealWorld,
  sealSource,
  runUpload,
  type StorageWorld,
} from "../kernel/storage/storage-fixtures.ts";
import { readDocExample } from "./doc-examples.ts";
import { WAIT_TIMEOUT_MS } from "../../support/time-limits.ts";

const LANGUAGES = [
  ["Node", [process.execPath, join(import.meta.dirname, "driver.mjs")]],
  ["Python", ["python3", join(import.meta.dirname, "driver.py")]],
] as const;

type DriverProcess = {
  /** Sends each line to the driver process, and returns its reply to each. */
  readonly exchange: (...lines: readonly string[]) => Promise<readonly string[]>;
  readonly next: () => Promise<string>;
  readonly send: (line: string) => void;
};
type WatchedDirectory = {
  /** The path of the directory that the application reads. */
  readonly path: string;
  /** Uploads a new version in which the files `a` and `b` both contain this text. */
  readonly put: (version: string) => void;
};

/** Starts a driver process in the given mode on a temporary directory, runs `use`, and cleans up. */
async function withApplication(
  command: readonly string[],
  mode: "read" | "watch" | "load",
  use: (application: DriverProcess, place: WatchedDirectory) => Promise<void>,
): Promise<void> {
  const world = await createRealWorld();
  const path = join(world.roots.images, "group/app");
  mkdirSync(dirname(path), { recursive: true });
  const [program = "", ...args] = command;
  const child = spawn(program, [...args, mode, path], { stdio: ["pipe", "pipe", "inherit"] });
  const lines = createInterface(child.stdout)[Symbol.asyncIterator]();
  const application: DriverProcess = {
    async exchange(...all) {
      const replies: string[] = [];
      for (const line of all) {
        application.send(line);
        replies.push(await application.next());
      }
      return replies;
    },
    async next() {
      const { value, done } = await lines.next();
      return done === true ? "ended" : value;
    },
    send: (line) => void child.stdin.write(`${line}\n`),
  };
  try {
    await use(application, { path, put: (version) => put(world, version) });
  } finally {
    child.kill();
    world.end();
  }
}

let uploads = 0;
function put(world: StorageWorld, version: string): void {
  populateTree(world, world.roots.source, { a: version, b: version });
  uploads += 1;
  const stage = `s${uploads}`;
  runUpload(world, {
    place: locationAt(world),
    sealed: sealSource(world),
    stage,
    mode: "replace",
    timestamp: uploads,
  });
}

/** Deletes the replaced version, as the server does after the `--keep-replaced` delay. */
function deleteReplaced(path: string): void {
  const parent = dirname(path);
  const old = readdirSync(parent).filter((name) => name.startsWith(".tmp."));
  expect(old).toHaveLength(1);
  for (const name of old) rmSync(join(parent, name), { recursive: true });
}

/** Removes an image as the server does: an atomic rename to a hidden name, then deletion. */
function remove(path: string): void {
  const hidden = join(dirname(path), ".tmp.removed");
  renameSync(path, hidden);
  rmSync(hidden, { recursive: true });
}

test.each(LANGUAGES)(
  "the %s reader library reads every file from the version that it opened, even after that version is replaced",
  (_, command) =>
    withApplication(command, "read", async ({ exchange }, { put }) => {
      put("1");
      expect(await exchange("open", "a")).toEqual(["opened", "1"]);
      put("2");
      expect(await exchange("b", "close")).toEqual(["1", "closed"]);
      expect(await exchange("open", "b", "a", "close")).toEqual(["opened", "2", "2", "closed"]);
    }),
);

test.each(LANGUAGES)(
  "the %s reader library reports ENOENT while the deployed directory does not exist",
  (_, command) =>
    withApplication(command, "read", async ({ exchange }, { path, put }) => {
      expect(await exchange("open")).toEqual(["ENOENT"]);
      put("1");
      expect(await exchange("open", "a", "close")).toEqual(["opened", "1", "closed"]);
      remove(path);
      expect(await exchange("open")).toEqual(["ENOENT"]);
    }),
);

test.each(LANGUAGES)(
  "the %s reader library reports a version-gone error when its open version is deleted, and can then open the new version",
  (_, command) =>
    withApplication(command, "read", async ({ exchange }, { path, put }) => {
      put("1");
      expect(await exchange("open", "a")).toEqual(["opened", "1"]);
      put("2");
      deleteReplaced(path);
      expect(await exchange("b")).toEqual(["gone"]);
      expect(await exchange("open", "b", "close")).toEqual(["opened", "2", "closed"]);
    }),
);

test.each(LANGUAGES)(
  "the %s reader library reports a plain ENOENT for a file that is missing from the current version",
  (_, command) =>
    withApplication(command, "read", async ({ exchange }, { put }) => {
      put("1");
      expect(await exchange("open", "c")).toEqual(["opened", "ENOENT"]);
    }),
);

test.each(LANGUAGES)(
  "the %s reader library reports each new version, but only the latest if several arrive while its callback is busy",
  (_, command) =>
    withApplication(command, "watch", async ({ next, send }, { path, put }) => {
      put("1");
      expect(await next()).toBe("1");
      send("continue");
      put("2");
      expect(await next()).toBe("2");
      put("3");
      put("4"); // The callback is still busy with version 2.
      send("continue");
      expect(await next()).toBe("4");
      send("continue");
      remove(path);
      put("5");
      expect(await next()).toBe("5");
    }),
);

test.each(LANGUAGES)(
  "the %s reader library keeps watching for new versions after the parent directory is replaced",
  (_, command) =>
    withApplication(command, "watch", async ({ next, send }, { path, put }) => {
      put("1");
      expect(await next()).toBe("1");
      send("continue");
      const parent = dirname(path);
      renameSync(parent, `${parent}.old`);
      mkdirSync(parent);
      put("2");
      expect(await next()).toBe("2");
      send("continue");
      put("3");
      expect(await next()).toBe("3");
    }),
);

test.each(LANGUAGES)(
  "the %s reader library passes a load error to the error callback, and loads the next version",
  (_, command) =>
    withApplication(command, "load", async ({ next }, { put }) => {
      put("1");
      expect(await next()).toBe("1");
      put("wrong");
      expect(await next()).toBe("error");
      put("3");
      expect(await next()).toBe("3");
    }),
);

/**
 * Runs a script against a directory `current`. The script may rename its siblings `wrong` (invalid JSON) and `fixed`
 * (valid JSON) into its place.
 */
async function runScriptOnSite(
  prices: string | null,
  language: "js" | "python",
  text: (site: string) => string,
) {
  const world = await createRealWorld();
  try {
    const { source } = world.roots;
    const site = join(source, "current");
    populateTree(world, source, {
      ...(prices === null
        ? {}
        : { "current/index.html": "page", "current/style.css": "style", "current/prices.json": prices }),
      "wrong/prices.json": "[2,]",
      "fixed/prices.json": "[3]",
    });
    const [program, ...args] =
      language === "js" ? [process.execPath, "--input-type=module", "-e"] : ["python3", "-c"];
    const env = { ...process.env, PYTHONPATH: "readers", PYTHONDONTWRITEBYTECODE: "1" };
    return spawnSync(program ?? "", [...args, text(site)], {
      encoding: "utf8",
      env,
      timeout: WAIT_TIMEOUT_MS,
    });
  } finally {
    world.end();
  }
}

const NODE_STEPS = `
import { existsSync, renameSync } from "node:fs";
import { setTimeout } from "node:timers/promises";
function put(name) {
  if (existsSync(site)) renameSync(site, site + name);
  renameSync(site.replace(/current$/, name), site);
}
let said = 0;
const { error } = console;
console.error = (...words) => (said++, error(...words));
put("wrong");
while (said === 0) await setTimeout(10);
console.log(prices);
put("fixed");
while (prices?.[0] !== 3) await setTimeout(10);
console.log(prices);
process.exit();`;

test("the manual's Node example keeps its last good data when a version is invalid, and loads the next version", async () => {
  const text = (site: string) => `${readDocExample("js", site)}console.log(page + style);${NODE_STEPS}`;
  const result = await runScriptOnSite("[1]", "js", text);
  expect(result).toMatchObject({ status: 0, stdout: "pagestyle\n[ 1 ]\n[ 3 ]\n" });
  expect(result.stderr).toMatch(/\/current: this version was not loaded.*SyntaxError/);
});

/**
 * Returns a function that builds a Node script which watches the site directory.
 * @param callback JavaScript source of the version callback, which may call `load`.
 */
function watcherScript(callback: string): (site: string) => string {
  return (site) => `
import { readFileSync } from "node:fs";
import { watchVersions } from "ciruela/reader";
const site = ${JSON.stringify(site)};
let prices;
const load = ({ path }) => (prices = JSON.parse(readFileSync(path + "/prices.json", "utf8")));
watchVersions(site, ${callback});${NODE_STEPS}`;
}

test.each([
  ["a rejected promise", "[1]", "async (version) => load(version)", "[ 1 ]"],
  ["a thrown null", "[1]", "(version) => { try { load(version); } catch { throw null; } }", "[ 1 ]"],
  ["starting before the first version exists", null, "load", "undefined"],
])("the Node version watcher keeps running after %s", async (_, prices, tell, lastGood) => {
  expect(await runScriptOnSite(prices, "js", watcherScript(tell))).toMatchObject({
    status: 0,
    stdout: `${lastGood}\n[ 3 ]\n`,
  });
});

test.each([
  ["Node", "js", (site: string) => readDocExample("js", site), "SyntaxError"],
  ["Node with a promise", "js", watcherScript("async (version) => load(version)"), "SyntaxError"],
  ["Python", "python", (site: string) => readDocExample("python", site), "JSONDecodeError"],
] as const)(
  "%s exits with an error if the first version is invalid, because it has no previous data",
  async (_, language, text, error) => {
    expect(await runScriptOnSite("[1,]", language, text)).toMatchObject({
      status: 1,
      stdout: "",
      stderr: expect.stringContaining(error),
    });
  },
);

const PYTHON_STEPS = `
import os
if os.fork() != 0:
    os._exit(os.waitstatus_to_exitcode(os.wait()[1]))
print(answer, prices())
for name in "wrong", "fixed":
    os.rename(site, site + name)
    print(prices(), end=" ")
    os.rename(os.path.join(os.path.dirname(site), name), site)
    print(prices(), prices())`;

test("the manual's Python example keeps its last good data after an invalid version or a removal, even in a forked child", async () => {
  const result = await runScriptOnSite(
    "[1]",
    "python",
    (site) => `${readDocExample("python", site)}${PYTHON_STEPS}`,
  );
  expect(result).toMatchObject({ status: 0, stdout: "pagestyle [1]\n[1] [1] [1]\n[1] [3] [3]\n" });
  expect(result.stderr.match(/\/current: this version was not loaded/g)).toHaveLength(1);
  expect(result.stderr).toContain("JSONDecodeError");
});

test("the Node reader works in a CommonJS project when copied under the file name that the manual gives", () => {
  const top = join(import.meta.dirname, "../../..");
  const [, name = ""] =
    /reader\.js\) as `(.*)`/.exec(readFileSync(join(top, "docs/applications.md"), "utf8")) ?? [];
  const cwd = mkdtempSync(join(tmpdir(), "ciruela-copy-"));
  copyFileSync(join(top, "readers/ciruela-reader.js"), join(cwd, name));
  writeFileSync(join(cwd, "package.json"), '{"type":"commonjs"}');
  writeFileSync(join(cwd, "app.mjs"), `import { readVersion } from "./${name}"; readVersion(".", () => {});`);
  const { status } = spawnSync(process.execPath, ["app.mjs"], { cwd });
  rmSync(cwd, { recursive: true });
  expect(status).toBe(0);
});
