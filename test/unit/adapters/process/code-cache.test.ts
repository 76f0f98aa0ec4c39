/**
 * Tests the V8 code cache by repeatedly starting a small program in a copy of the `dist/` layout: when cached code is
 * trusted, and where it is stored.
 *
 * @module-tag full
 */
import { execFileSync } from "node:child_process";
import {
  chmodSync,
  chownSync,
  copyFileSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeAll, beforeEach, expect, test } from "vitest";
import { build } from "../../../support/ensure-built.ts";

const OTHER_UID = 65_534; // UID of the user `nobody`
let directory = "";
let dist = "";
let cache = "";

beforeAll(build);
beforeEach(() => {
  directory = mkdtempSync(join(tmpdir(), "ciruela-code-"));
  dist = join(directory, "dist");
  cache = join(dist, "cache");
  mkdirSync(join(dist, "code"), { recursive: true });
  mkdirSync(join(directory, "home"));
  chmodSync(directory, 0o755);
  copyFileSync("dist/start.js", join(dist, "start.js"));
  writeFileSync(join(dist, "code", "program.js"), `console.log("answer", (() => 6 * 7)());`);
});
afterEach(() => rmSync(directory, { recursive: true, force: true }));

type RunOptions = {
  readonly flags?: readonly string[];
  readonly env?: Readonly<Record<string, string>>;
  readonly uid?: number;
};

/** Runs the program, checks its output, and returns true if it started from cached code. */
function isCached({ flags = [], env = {}, uid = process.geteuid?.() ?? 0 }: RunOptions = {}): boolean {
  const script = `
    const vm = require("node:vm"), { Script } = vm;
    vm.Script = class extends Script {
      constructor(text, options) {
        super(text, options);
        if (options.cachedData !== undefined && !this.cachedDataRejected) console.log("cached");
      }
    };
    require(${JSON.stringify(join(dist, "start.js"))}).start(${JSON.stringify(join(dist, "code", "program.js"))});`;
  const output = execFileSync(process.execPath, [...flags, "-e", script], {
    encoding: "utf8",
    cwd: "/",
    uid,
    env: { PATH: process.env["PATH"], HOME: join(directory, "home"), ...env },
  });
  expect(output).toContain("answer 42\n");
  return output.startsWith("cached\n");
}

const onlyFileIn = (parent: string): string => {
  const names = readdirSync(parent);
  expect(names).toHaveLength(1);
  return join(parent, names[0] ?? "");
};

test("a program reuses the V8 code cache on its second start", () => {
  expect([isCached(), isCached()]).toEqual([false, true]);
  expect(statSync(cache).mode & 0o777).toBe(0o755);
});

test("keeps separate cache entries for different programs and different V8 flags", () => {
  isCached();
  expect([isCached({ flags: ["--no-opt"] }), isCached({ flags: ["--no-opt"] }), isCached()]).toEqual([
    false,
    true,
    true,
  ]);
  // Same length as the original.
  writeFileSync(join(dist, "code", "program.js"), `console.log("answer", (() => 7 * 6)());`);
  expect(isCached()).toBe(false);
  expect(readdirSync(cache)).toHaveLength(3);
});

test.each([
  ["one bit is flipped", (bytes: Buffer) => bytes.fill((bytes[400] ?? 0) ^ 1, 400, 401)],
  ["it is truncated", (bytes: Buffer) => bytes.subarray(0, 500)],
  ["it is empty", () => Buffer.alloc(0)],
])("regenerates a corrupted cache file: %s", (_, damage) => {
  isCached();
  const file = onlyFileIn(cache);
  writeFileSync(file, damage(readFileSync(file)));
  expect([isCached(), isCached()]).toEqual([false, true]);
});

test("ignores a code cache directory or file that other users can write to", () => {
  const run = { env: { HOME: "" } };
  isCached(run);
  chmodSync(cache, 0o777);
  expect([isCached(run), isCached(run)]).toEqual([false, false]);
  chmodSync(cache, 0o755);
  chmodSync(onlyFileIn(cache), 0o666);
  expect([isCached(run), isCached(run)]).toEqual([false, true]);
});

test("the code cache ignores a relative XDG_CACHE_HOME", () => {
  mkdirSync(cache);
  chmodSync(cache, 0o777);
  mkdirSync(join(directory, "relative"));
  isCached({ env: { XDG_CACHE_HOME: join(directory, "relative").slice(1) } }); // the program's working directory is /
  expect(readdirSync(join(directory, "relative"))).toEqual([]);
  onlyFileIn(join(directory, "home/.cache/ciruela/code"));
});

test("a lazily loaded Node module exposes all its properties", () => {
  const text = `const late = require("node:child_process"), all = Object.getOwnPropertyNames(late);
    console.log("answer", all.includes("spawn") && typeof late.spawn === "function" ? 42 : 0);`;
  writeFileSync(join(dist, "code", "program.js"), text);
  isCached();
});

test("CIRUELA_NO_CODE_CACHE disables the V8 code cache", () => {
  expect(isCached({ env: { CIRUELA_NO_CODE_CACHE: "1" } })).toBe(false);
  expect(readdirSync(dist)).not.toContain("cache");
});

test.runIf(process.geteuid?.() === 0)("ignores cached code owned by another user", () => {
  isCached();
  chownSync(onlyFileIn(cache), OTHER_UID, OTHER_UID);
  expect(isCached()).toBe(false);
  chownSync(cache, OTHER_UID, OTHER_UID);
  expect(isCached()).toBe(false);
});

test.runIf(process.geteuid?.() === 0)(
  "a non-root user of a root-owned installation uses root's code cache if it exists, and a private one otherwise",
  () => {
    const home = join(directory, "home");
    chownSync(home, OTHER_UID, OTHER_UID);
    expect([isCached({ uid: OTHER_UID }), isCached({ uid: OTHER_UID })]).toEqual([false, true]);
    expect(statSync(join(home, ".cache/ciruela/code")).mode & 0o777).toBe(0o700);
    rmSync(join(home, ".cache"), { recursive: true });
    isCached();
    expect(isCached({ uid: OTHER_UID })).toBe(true);
    expect(readdirSync(home)).toEqual([]);
  },
);

test.runIf(process.geteuid?.() === 0)("a systemd service stores its code cache in CACHE_DIRECTORY", () => {
  const service = join(directory, "service");
  mkdirSync(service, { mode: 0o755 });
  chownSync(service, OTHER_UID, OTHER_UID);
  const run = { uid: OTHER_UID, env: { CACHE_DIRECTORY: service, HOME: "/proc/nowhere" } };
  expect([isCached(run), isCached(run)]).toEqual([false, true]);
  expect(readdirSync(join(service, "code"))).toHaveLength(1);
});

test.runIf(process.geteuid?.() === 0)(
  "a program starts without a code cache when no cache directory is writable",
  () => {
    const env = { HOME: "/proc/nowhere" };
    expect([isCached({ uid: OTHER_UID, env }), isCached({ uid: OTHER_UID, env })]).toEqual([false, false]);
    // HOME belongs to another user, as it can under `sudo`.
    chownSync(dist, OTHER_UID, OTHER_UID);
    chownSync(join(directory, "home"), OTHER_UID, OTHER_UID);
    expect(isCached()).toBe(false);
    expect(readdirSync(join(directory, "home"))).toEqual([]);
  },
);
