/**
 * Tests the hook runner with real processes. Any error in starting or running a command must fail the hook, never the
 * server.
 */
import { spawn } from "node:child_process";
import {
  closeSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  openSync,
  readFileSync,
  renameSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import { createHookRunner } from "../../adapters/hooks/runner.ts";
import type { Hook } from "../../kernel/config.ts";
import type { HookEnd } from "../../kernel/hook-report.ts";
import type { ImageId, OpId, VPath } from "../../kernel/ids.ts";
import type { RootName } from "../../kernel/storage/call.ts";
import { until } from "./until.ts";

const root = mkdtempSync(join(tmpdir(), "ciruela-hooks-"));
const at = (name: string): string => join(root, name);
const hooks = createHookRunner(300);
beforeAll(() => {
  for (const folder of ["version", "empty"]) mkdirSync(at(folder));
  symlinkSync("loop", at("loop"));
  script("plain", "exit 0", 0o644);
  script("good");
  writeFileSync(at("lost"), "#!/no/such/interpreter\n", { mode: 0o755 });
});
afterAll(() => {
  hooks.close();
  rmSync(root, { recursive: true });
});

function script(name: string, text = "exit 0", mode = 0o755): string {
  writeFileSync(at(name), `#!/bin/sh\n${text}\n`, { mode });
  return at(name);
}

let last = 0;
/** Runs `command` as a check hook and resolves with its outcome. */
function run(command: readonly string[], more: Partial<Hook> = {}): Promise<HookEnd> {
  const place = { path: "/site/version" as VPath, root: root as RootName };
  const image = "0".repeat(64) as ImageId;
  const hook = { command, timeoutMs: 20_000, ...more };
  const about = { event: "check", hook, place, stage: null, image, old: null } as const;
  return new Promise((done) => hooks.run(++last as OpId, { ...about, changes: new Uint8Array() }, done));
}

const OK = { kind: "ok", how: "", output: "" };
const SLASH = "a component of its path is not a directory";

test.concurrent.each<[string, string, readonly string[], Partial<Hook>, string]>([
  ["is missing", "/no/such/program", [], {}, "there is no such file"],
  ["is not in PATH", "no-such-program", [], {}, "it was not found in PATH"],
  ["has a trailing slash", `${at("good")}/`, [], {}, SLASH],
  ["is a symbolic link loop", at("loop"), [], {}, "it is a symbolic link loop"],
  ["is a directory", at("empty"), [], {}, "it is a directory"],
  ["is not executable", at("plain"), [], {}, "this user is not allowed to execute it"],
  ["has no interpreter", at("lost"), [], {}, "the interpreter in its #! line is missing"],
  ["has a NUL byte in an argument", at("good"), ["a\0b"], {}, "an argument contains a NUL byte"],
  ["has arguments that are too long", at("good"), ["x".repeat(3_000_000)], {}, "its arguments are too long"],
  ["has a name that is too long", `/${"x".repeat(300)}`, [], {}, "its name is too long"],
  [
    "has no working directory",
    "true",
    [],
    { directory: at("no-folder") },
    `its working directory is ${at("no-folder")}: there is no such directory`,
  ],
  [
    "has a file as its working directory",
    "true",
    [],
    { directory: at("good") },
    `its working directory is ${at("good")}: it is not a directory`,
  ],
])("fails the hook and reports the cause when the command %s", async (_, program, words, more, reason) => {
  const end = await run([program, ...words], more);
  expect(end).toMatchObject({ kind: "failed", output: "" });
  expect(end.how).toContain(`${program} cannot be started (E`);
  expect(end.how).toContain(`): ${reason}`);
});

test("prefers an installed program to an uploaded file of the same name, even with . in PATH", async () => {
  script("version/true", "exit 1");
  script("version/own-check");
  const before = process.env["PATH"];
  process.env["PATH"] = `.::${before}`;
  const ends = await Promise.all([run(["true"]), run(["sh", "-c", "env true"]), run(["own-check"])]);
  process.env["PATH"] = before;
  expect(ends).toEqual([OK, OK, OK]);
});

test("retries a command whose executable is still open for writing", async () => {
  const program = script("busy");
  const writer = openSync(program, "r+");
  setTimeout(() => closeSync(writer), 300);
  expect(await run([program])).toEqual(OK);
});

test("retries a command whose executable is briefly missing while it is replaced", async () => {
  const program = script("replaced");
  renameSync(program, at("aside"));
  setTimeout(() => renameSync(at("aside"), program), 300);
  expect(await run([program])).toEqual(OK);
});

test("waits for a free file descriptor before starting a command", async () => {
  const limit = /^Max open files +(\d+)/m.exec(readFileSync("/proc/self/limits", "utf8"))?.[1] ?? "";
  const set = (most: string): string => `prlimit --pid ${process.pid} --nofile=${most}:`;
  const lowered = at("lowered");
  spawn("sh", ["-c", `${set("3")}; touch ${lowered}; sleep 0.3; ${set(limit)}`], { stdio: "ignore" });
  await until(() => existsSync(lowered));
  const began = performance.now();
  expect(await run([at("good")])).toEqual(OK);
  expect(performance.now() - began).toBeGreaterThan(100);
});

test("stops retrying a command when it times out or is cancelled", async () => {
  const program = script("held");
  const writer = openSync(program, "r+");
  const how = `${program} cannot be started (ETXTBSY): another process is writing it`;
  const began = performance.now();
  const ends = [run([program], { timeoutMs: 200 }), run([program])];
  hooks.end(last as OpId);
  expect(await Promise.all(ends)).toEqual(ends.map(() => ({ kind: "failed", how, output: "" })));
  expect(performance.now() - began).toBeLessThan(2_000);
  closeSync(writer);
});

test("kills all processes of a timed-out command, including those that ignore SIGTERM", async () => {
  const pid = at("pid");
  const deaf = script("deaf", `trap "" TERM; echo $$ > ${pid}; while :; do sleep 0.1; done`);
  const end = await run([script("parent", `${deaf} & wait`)], { timeoutMs: 500 });
  expect(end).toMatchObject({ kind: "failed", how: "timed out after 0.5 s" });
  const words = `/proc/${readFileSync(pid, "utf8").trim()}/cmdline`;
  // Cmdline is empty once the process exits.
  const isThere = (): boolean => existsSync(words) && readFileSync(words, "utf8") !== "";
  expect(isThere()).toBe(true);
  await until(() => !isThere());
});

test("runs a command in the version's directory by default, and passes that path when another directory is set", async () => {
  const program = script("where", `pwd; echo "$CIRUELA_DIR $1"`);
  const lines = async (more: Partial<Hook>) => {
    const out = at("out");
    const end = await run(["sh", "-c", `${program} "$1" > ${out}`, "sh", "{}"], more);
    expect(end).toEqual(OK);
    return readFileSync(out, "utf8").trim().split("\n");
  };
  const version = at("version");
  expect(await lines({})).toEqual([version, `${version} ${version}`]);
  expect(await lines({ directory: at("empty") })).toEqual([at("empty"), `${version} ${version}`]);
});
