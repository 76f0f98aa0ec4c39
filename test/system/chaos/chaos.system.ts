/**
 * Runs the chaos test briefly from its command line. A normal run must pass, and damage injected into a disk must be
 * detected. Requires root and the Debian packages iproute2, util-linux, e2fsprogs, mount and python3.
 */
import { spawn, spawnSync } from "node:child_process";
import { existsSync, readdirSync, readFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { expect, test } from "vitest";
import { type ProcessResult, collectOutput, until } from "../../support/rig/child-processes.ts";
import { checkedPid } from "../../support/rig/process-ids.ts";

const CHAOS_ARGS = ["--import", "tsx", "test/system/chaos/main.ts"];
const RUN_TIMEOUT_MS = 600_000;

function runChaos(...args: readonly string[]): Promise<ProcessResult> {
  return collectOutput(
    spawn(process.execPath, [...CHAOS_ARGS, "--json", ...args], { stdio: ["ignore", "pipe", "pipe"] }),
  );
}

test("loses no data and converges after two minutes of injected faults", {
  timeout: RUN_TIMEOUT_MS,
}, async () => {
  const { status, stdout, stderr } = await runChaos("--minutes", "2", "--seed", "1");
  expect(`${stdout}${stderr}`).not.toContain("WRONG");
  expect(status).toBe(0);
  const summary = JSON.parse(stdout) as { faults: number; figures: { received: number }; wrong: string[] };
  expect(summary.wrong).toEqual([]);
  expect(summary.faults).toBeGreaterThan(10);
  expect(summary.figures.received).toBeGreaterThan(30);
});

test.each([
  ["content", /was never uploaded there/],
  ["lost", /lost: a client received a receipt/],
  ["foreign", /foreign: passwd/],
  ["rollback", /rolled back: \w+ is present, but the newer/],
] as const)(
  "detects the damage injected by --plant %s",
  { timeout: RUN_TIMEOUT_MS },
  async (plant, expectedMessage) => {
    const { status, stdout } = await runChaos("--minutes", "1", "--seed", "7", "--plant", plant);
    expect(status).toBe(1);
    const { wrong } = JSON.parse(stdout) as { wrong: string[] };
    expect(wrong.join("\n")).toMatch(expectedMessage);
  },
);

test.each([
  ["SIGINT", 130],
  ["SIGTERM", 143],
] as const)(
  "cleans up all processes, namespaces and directories when interrupted by %s",
  {
    timeout: RUN_TIMEOUT_MS,
  },
  async (signal, status) => {
    const before = [...namespaces(), ...chaosDirectories(), ...daemons()];
    // Start a new process group, so that we can signal all of it as Ctrl-C in a terminal does.
    const child = spawn(process.execPath, [...CHAOS_ARGS, "--minutes", "1", "--seed", "3"], {
      stdio: ["ignore", "ignore", "pipe"],
      detached: true,
    });
    let stderr = "";
    child.stderr.on("data", (bytes: Buffer) => (stderr += bytes.toString()));
    const ended = collectOutput(child);
    await until(
      "a fault has begun",
      () => /^[\d.]+ s: /m.test(stderr) || child.exitCode !== null,
      RUN_TIMEOUT_MS,
    );
    expect(daemons().length).toBeGreaterThan(3);
    process.kill(-checkedPid(child.pid), signal);
    expect((await ended).status, stderr).toBe(status);
    expect([...namespaces(), ...chaosDirectories(), ...daemons()]).toEqual(before);
  },
);

test("exits with a usage error that says root is required when run as another user", () => {
  const { status, stderr } = spawnSync(process.execPath, [...CHAOS_ARGS, "--minutes", "1"], {
    encoding: "utf8",
    uid: 65_534,
  });
  expect(stderr).toBe(
    "chaos: it creates network namespaces, which needs root\nFor usage, run: npm run chaos -- --help\n",
  );
  expect(status).toBe(64);
});

const namesIn = (directory: string, pattern: RegExp): readonly string[] =>
  (existsSync(directory) ? readdirSync(directory) : []).filter((name) => pattern.test(name)).toSorted();
const namespaces = () => namesIn("/run/netns", /^ciruela-/);
const chaosDirectories = () => namesIn(tmpdir(), /^ciruela-chaos-/);
/** Returns the PIDs of processes whose command line mentions a chaos run's directory. */
const daemons = (): readonly string[] =>
  namesIn("/proc", /^\d+$/).filter((pid) => {
    try {
      return readFileSync(`/proc/${pid}/cmdline`, "utf8").includes("ciruela-chaos-");
    } catch {
      return false; // The process has just exited.
    }
  });
