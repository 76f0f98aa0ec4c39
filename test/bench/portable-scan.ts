/**
 * Compares the CPU time that the client needs to scan 20,000 files with the native and with the portable adapter.
 * Run `npm run build`, then `npx tsx test/bench/portable-scan.ts`. It needs bash, and prints the medians.
 */
import { spawnSync } from "node:child_process";
import { randomBytes } from "node:crypto";
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { CLIENT_PROGRAM, CLIENT_WITHOUT_KOFFI } from "../support/rig/server-config.ts";
import { freePort } from "../support/rig/test-network.ts";

const FILES = 20_000;
const FILES_PER_DIRECTORY = 100;
const ROUNDS = 9;
const HOST = "127.66.6.1";

const tree = mkdtempSync(join(tmpdir(), "ciruela-scan-"));
// No server listens there, so the command ends as soon as it has scanned.
const server = `${HOST}:${await freePort(HOST)}`;

/** Returns the user and system time of one `audit --local`, in seconds. */
function measure(program: string): number {
  const command = [process.execPath, program, "audit", "-d", "/site/current", "--local", tree, server];
  const script = 'TIMEFORMAT="%U %S"; time "$@" 2>&1';
  const env = { PATH: process.env["PATH"], HOME: tmpdir() };
  const { stdout, stderr } = spawnSync("bash", ["-c", script, "bash", ...command], { encoding: "utf8", env });
  if (!stdout.includes("unreachable")) throw new Error(`the scan did not finish: ${stdout}`);
  return stderr.split(" ").reduce((sum, seconds) => sum + Number(seconds), 0);
}

try {
  for (let at = 0; at < FILES; at++) {
    const directory = join(tree, String(Math.floor(at / FILES_PER_DIRECTORY)));
    mkdirSync(directory, { recursive: true });
    writeFileSync(join(directory, `file-${at}.js`), randomBytes(200 + (at % 40) * 100));
  }
  const rounds = Array.from({ length: ROUNDS }, () => [CLIENT_PROGRAM, CLIENT_WITHOUT_KOFFI].map(measure));
  const [native = 0, portable = 0] = [0, 1].map(
    (nth) => rounds.map((round) => round[nth] ?? 0).toSorted((a, b) => a - b)[ROUNDS >> 1],
  );
  const ratio = (portable / native).toFixed(2);
  console.log(`native ${native.toFixed(2)} s, portable ${portable.toFixed(2)} s, ratio ${ratio}`);
} finally {
  rmSync(tree, { recursive: true });
}
