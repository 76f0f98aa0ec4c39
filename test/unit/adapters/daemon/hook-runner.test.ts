/**
 * Tests the hook runner with real processes. Any error in starting or running a command must fail the hook, never the
 * server.
 *
 * @module-tag ci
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
import { afterAll, beforeAll, expect, onTestFinished, test, vi } from "vitest";
import { createHookRunner } from "../../../../adapters/daemon/hook-runner.ts";
import type { Hook } from "../../../../kernel/boundary/config.ts";
import type { HookOutcome } from "../../../../kernel/core/model/hook-report.ts";
import type { ImageId, OpId, VPath } from "../../../../kernel/core/model/ids.ts";
import type { RootName } from "../../../../kernel/storage/io/syscall-types.ts";
import { until } from "../../../support/poll-until.ts";
import { TEST_TIMEOUT_MS, WAIT_TIMEOUT_MS, withGrowingPeriod } from "../../../support/time-limits.ts";

const root = mkdtempSync(join(tmpdir(), "ciruela-hooks-"));
const pathOf = (name: string): string => join(root, name);
const KILL_GRACE_MS = 300;
const hooks = createHookRunner(join(root, "runs"), KILL_GRACE_MS);
beforeAll(() => {
  for (const directory of ["version", "empty"]) mkdirSync(pathOf(directory));
  symlinkSync("loop", pathOf("loop"));
  writeScript("plain", "exit 0", 0o644);
  writeScript("good");
  writeFileSync(pathOf("lost"), "#!/no/such/interpreter\n", { mode: 0o755 });
});
afterAll(() => {
  hooks.close();
  rmSync(root, { recursive: true });
});

function writeScript(name: string, text = "exit 0", mode = 0o755): string {
  writeFileSync(pathOf(name), `#!/bin/sh\n${text}\n`, { mode });
  return pathOf(name);
}

/** Keeps the runner's retry periods and its grace period from ending. Timers still fire. */
function freezeClock(): void {
  vi.useFakeTimers({ toFake: ["performance"] });
  onTestFinished(() => void vi.useRealTimers());
}

let lastOpId = 0;
/** Runs `command` as a check hook and resolves with its outcome. */
function run(command: readonly string[], overrides: Partial<Hook> = {}): Promise<HookOutcome> {
  const location = { path: "/site/version" as VPath, root: root as RootName };
  const image = "0".repeat(64) as ImageId;
  const hook = { command, timeoutMs: WAIT_TIMEOUT_MS, ...overrides };
  const request = { event: "check", hook, place: location, stage: null, image, old: null } as const;
  return new Promise((done) =>
    hooks.run(++lastOpId as OpId, { ...request, changes: new Uint8Array() }, done),
  );
}

const OK = { kind: "ok", how: "", output: "" };
const NOT_A_DIRECTORY = "a component of its path is not a directory";

test.concurrent.each<[string, string, readonly string[], Partial<Hook>, string]>([
  ["is missing", "/no/such/program", [], {}, "there is no such file"],
  ["is not in PATH", "no-such-program", [], {}, "it was not found in PATH"],
  ["has a trailing slash", `${pathOf("good")}/`, [], {}, NOT_A_DIRECTORY],
  ["is a symbolic link loop", pathOf("loop"), [], {}, "it is a symbolic link loop"],
  ["is a directory", pathOf("empty"), [], {}, "it is a directory"],
  ["is not executable", pathOf("plain"), [], {}, "this user is not allowed to execute it"],
  ["has no interpreter", pathOf("lost"), [], {}, "the interpreter in its #! line is missing"],
  ["has a NUL byte in an argument", pathOf("good"), ["a\0b"], {}, "an argument contains a NUL byte"],
  [
    "has arguments that are too long",
    pathOf("good"),
    ["x".repeat(3_000_000)],
    {},
    "its arguments are too long",
  ],
  ["has a name that is too long", `/${"x".repeat(300)}`, [], {}, "its name is too long"],
  [
    "has no working directory",
    "true",
    [],
    { directory: pathOf("no-directory") },
    `its working directory is ${pathOf("no-directory")}: there is no such directory`,
  ],
  [
    "has a file as its working directory",
    "true",
    [],
    { directory: pathOf("good") },
    `its working directory is ${pathOf("good")}: it is not a directory`,
  ],
])(
  "fails the hook and reports the cause when the command %s",
  async (_, program, words, overrides, reason) => {
    const outcome = await run([program, ...words], overrides);
    expect(outcome).toMatchObject({ kind: "failed", output: "" });
    expect(outcome.how).toContain(`${program} cannot be started (E`);
    expect(outcome.how).toContain(`): ${reason}`);
  },
);

test("a hook runs an installed program rather than an uploaded file of the same name, even with . in PATH", async () => {
  writeScript("version/true", "exit 1");
  writeScript("version/own-check");
  const before = process.env["PATH"];
  process.env["PATH"] = `.::${before}`;
  const outcomes = await Promise.all(
    [["true"], ["sh", "-c", "env true"], ["own-check"]].map((each) => run(each, { directory: "{}" })),
  );
  process.env["PATH"] = before;
  expect(outcomes).toEqual([OK, OK, OK]);
});

test("the hook runner retries a command whose executable is still open for writing", async () => {
  freezeClock();
  const program = writeScript("busy");
  const writer = openSync(program, "r+");
  setTimeout(() => closeSync(writer), 300);
  expect(await run([program])).toEqual(OK);
});

test("the hook runner retries a command whose executable is briefly missing while it is replaced", async () => {
  freezeClock();
  const program = writeScript("replaced");
  renameSync(program, pathOf("aside"));
  setTimeout(() => renameSync(pathOf("aside"), program), 300);
  expect(await run([program])).toEqual(OK);
});

test("the hook runner waits for a free file descriptor before starting a command", async () => {
  const limit = /^Max open files +(\d+)/m.exec(readFileSync("/proc/self/limits", "utf8"))?.[1] ?? "";
  const setLimitCommand = (newLimit: string): string => `prlimit --pid ${process.pid} --nofile=${newLimit}:`;
  const lowered = pathOf("lowered");
  const script = `${setLimitCommand("3")}; touch ${lowered}; read line; ${setLimitCommand(limit)}`;
  const { stdin } = spawn("sh", ["-c", script], { stdio: ["pipe", "ignore", "ignore"] });
  await until(() => existsSync(lowered));
  freezeClock();
  const outcome = run([pathOf("good")]);
  const early = await Promise.race([outcome, new Promise((done) => setTimeout(done, 100, "waiting"))]);
  stdin.end("\n");
  expect([early, await outcome]).toEqual(["waiting", OK]);
});

test("the hook runner stops trying to start a busy executable when the hook times out or is cancelled", async () => {
  const program = writeScript("held");
  const writer = openSync(program, "r+");
  const how = `${program} cannot be started (ETXTBSY): another process is writing it`;
  freezeClock();
  const outcomes = [run([program], { timeoutMs: 200 }), run([program], { timeoutMs: 2 * TEST_TIMEOUT_MS })];
  hooks.end(lastOpId as OpId);
  expect(await Promise.all(outcomes)).toEqual(outcomes.map(() => ({ kind: "failed", how, output: "" })));
  closeSync(writer);
});

test("kills all processes of a timed-out command, including those that ignore SIGTERM", async () => {
  freezeClock();
  const pid = pathOf("pid");
  const ignoresSigterm = writeScript("deaf", `trap "" TERM; echo $$ > ${pid}; while :; do sleep 0.1; done`);
  const parent = writeScript("parent", `${ignoresSigterm} & wait`);
  await withGrowingPeriod(
    0.5,
    async (seconds) => {
      const outcome = await run([parent], { timeoutMs: seconds * 1_000 });
      expect(outcome).toMatchObject({ kind: "failed", how: `timed out after ${seconds} s` });
    },
    () => existsSync(pid) && readFileSync(pid, "utf8") !== "",
  );
  const words = `/proc/${readFileSync(pid, "utf8").trim()}/cmdline`;
  // Cmdline is empty once the process exits.
  const isRunning = (): boolean => {
    try {
      return readFileSync(words, "utf8") !== "";
    } catch {
      return false;
    }
  };
  expect(isRunning()).toBe(true);
  vi.advanceTimersByTime(KILL_GRACE_MS);
  await until(() => !isRunning());
});

test("a hook runs in the directory of hook-directory, and receives the path of the uploaded tree", async () => {
  const program = writeScript("where", `pwd; echo "$CIRUELA_DIR $1"`);
  const lines = async (overrides: Partial<Hook>) => {
    const out = pathOf("out");
    const outcome = await run(["sh", "-c", `${program} "$1" > ${out}`, "sh", "{}"], overrides);
    expect(outcome).toEqual(OK);
    return readFileSync(out, "utf8").trim().split("\n");
  };
  const version = pathOf("version");
  expect(await lines({ directory: "{}" })).toEqual([version, `${version} ${version}`]);
  expect(await lines({ directory: pathOf("empty") })).toEqual([pathOf("empty"), `${version} ${version}`]);
});

test("by default, each hook runs in an empty directory, which is removed afterwards", async () => {
  const first = await run(["sh", "-c", "touch left-over; pwd"]);
  expect(first.output).toContain(pathOf("runs"));
  expect(await run(["ls", "-A"])).toEqual(OK);
  await until(() => !existsSync(first.output.trim()));
});

/** Runs a request with a stand-in for `systemctl`. The system tests use the real one. */
function systemctl(script: string, command: string, timeoutMs = TEST_TIMEOUT_MS) {
  writeScript("systemctl", script);
  vi.stubEnv("PATH", `${root}:${process.env["PATH"]}`);
  onTestFinished(() => void vi.unstubAllEnvs());
  return new Promise((done) => hooks.systemctl(0 as OpId, { command, unit: "app.service", timeoutMs }, done));
}

test("passes one command and one unit to systemctl", async () => {
  expect(await systemctl('echo "$*"', "reset-failed")).toEqual({
    ...OK,
    output: "--no-ask-password reset-failed app.service\n",
  });
});

test.each([
  ["Failed to reset failed state of unit app.service: Access denied", true],
  ["Failed to start app.service: Interactive authentication required.", true],
  ["Job for app.service failed because the control process exited with error code.", undefined],
])("recognises whether polkit has caused the error %j", async (message, isDenied) => {
  const expected = { kind: "refused", how: "exit code 1", output: `${message}\n`, isDenied };
  expect(await systemctl(`echo '${message}' >&2; exit 1`, "start")).toEqual(expected);
});

test.each([
  ["10s", { burst: 5, intervalMs: 10_000 }],
  ["1min 30.500000s", { burst: 5, intervalMs: 90_500 }],
  ["0", null],
])("parses the status of a unit whose start limit has the interval %s", async (interval, startLimit) => {
  const properties = `Type=simple
Result=exit-code
NRestarts=3
ActiveState=activating
SubState=auto-restart
ActiveEnterTimestampMonotonic=${process.hrtime.bigint() / 1_000n + 3_600_000_000n}
InvocationID=0f3a
StartLimitIntervalUSec=${interval}
StartLimitBurst=5`;
  expect((await systemctl(`echo '${properties}'`, "show")).status).toEqual({
    state: "activating",
    subState: "auto-restart",
    result: "exit-code",
    isOneshot: false,
    invocation: "0f3a",
    restarts: 3,
    uptimeMs: 0,
    startLimit,
  });
});

test("reports no status if a substitute for systemctl prints none", async () => {
  expect(await systemctl("", "show")).toEqual(OK);
});

test("kills a systemctl that exceeds its timeout", async () => {
  expect(await systemctl("exec sleep 600", "restart", 100)).toMatchObject({
    kind: "failed",
    how: "timed out after 0.1 s",
  });
});
