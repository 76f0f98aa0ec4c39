/** The only module that starts the user's `ssh`, for proxies and for `ciruela setup`. */
import { type ChildProcessWithoutNullStreams, spawn, spawnSync } from "node:child_process";
import { dirname } from "node:path";
import { Writable } from "node:stream";
import { errnoOf } from "../../process/io/os-error.ts";
import type { SshHost } from "./proxy-url.ts";

type Destination = Pick<SshHost, "destination" | "port">;
export type SshResult = { readonly ok: boolean; readonly stderr: string };

/** A project file can name the host, so it gets nothing that the user's configuration grants to interactive sessions. */
const SETTINGS = [
  "ForwardAgent=no",
  "ForwardX11=no",
  "ClearAllForwardings=yes",
  "Tunnel=no",
  "PermitLocalCommand=no",
  "RemoteCommand=none",
  "ServerAliveInterval=5",
];
/** OpenSSH rejects these before 8.7, and `IgnoreUnknown` would replace the user's own list. */
const NEWER_SETTINGS = ["StdinNull=no", "SessionType=default", "ForkAfterAuthentication=no"];
/** Windows searches the working directory for programs, and on Linux it would keep a mount busy. */
const WORKING_DIRECTORY = process.platform === "win32" ? dirname(process.execPath) : "/";
const SYNC_TIMEOUT_MS = 2_000;
const STDERR_LENGTH_MAX = 4_096;
const LINES_SHOWN_MAX = 3;
/** How long to wait for the rest of an error message. A `ProxyCommand` can keep the pipe open after `ssh` has exited. */
const STDERR_WAIT_MS = 200;

const cleanups = new Set<() => void>();
process.once("exit", () => cleanups.forEach((cleanup) => cleanup()));

/** Runs `cleanup` once: when the returned function is called, or when this process exits. */
export function cleanUpByExit(cleanup: () => void): () => void {
  cleanups.add(cleanup);
  return () => {
    if (cleanups.delete(cleanup)) cleanup();
  };
}

export const asOptions = (settings: readonly string[]): string[] => settings.flatMap((each) => ["-o", each]);

let knowsNewerSettings: boolean | undefined;

/** `ssh` uses the first value of a setting, so `options` take precedence. */
export function sshArguments({ destination, port }: Destination, options: readonly string[]): string[] {
  knowsNewerSettings ??= runSshSync(["-G", "-F", "none", ...asOptions(NEWER_SETTINGS), "--", "localhost"]);
  const settings = asOptions([...SETTINGS, ...(knowsNewerSettings ? NEWER_SETTINGS : [])]);
  return [...options, ...settings, ...(port === null ? [] : ["-p", `${port}`]), "--", destination];
}

/** Runs a command of `ssh` that opens no connection, and returns true if it succeeds. */
export function runSshSync(words: readonly string[]): boolean {
  const options = { cwd: WORKING_DIRECTORY, timeout: SYNC_TIMEOUT_MS, windowsHide: true };
  return spawnSync("ssh", words, { ...options, stdio: "ignore" }).status === 0;
}

/**
 * @param mayPrompt keeps the terminal. Otherwise Ctrl+C spares `ssh`, so that a command can still finish cleanly.
 * @param command runs on the host. It is not stopped when this process exits, but reads the end of its input.
 */
export function spawnSsh(
  host: Destination,
  options: readonly string[],
  mayPrompt = false,
  command?: string,
): ChildProcessWithoutNullStreams {
  const words = sshArguments(host, mayPrompt ? options : [...options, "-o", "BatchMode=yes"]);
  const ssh = spawn("ssh", command === undefined ? words : [...words, command], {
    cwd: WORKING_DIRECTORY,
    detached: !mayPrompt && process.platform !== "win32",
    windowsHide: !mayPrompt, // A hidden process has no console for a prompt.
  });
  if (command === undefined) {
    const kill = cleanUpByExit(() => stopSsh(ssh));
    ssh.on("error", kill).on("exit", kill);
  }
  if (!(ssh.stdin instanceof Writable))
    throw new Error("cannot run ssh: too many open files; raise `ulimit -n`");
  ssh.stdin.on("error", () => {}); // The exit status reports the failure.
  return ssh;
}

export function stopSsh(ssh: ChildProcessWithoutNullStreams): void {
  if (ssh.pid !== undefined) ssh.kill();
}

/** Gives `ssh` no input, and waits for it to exit. `signal` stops it. */
export async function resultOf(
  ssh: ChildProcessWithoutNullStreams,
  signal?: AbortSignal,
): Promise<SshResult> {
  let stderr = "";
  const stop = (): void => stopSsh(ssh);
  if (signal?.aborted === true) stop();
  signal?.addEventListener("abort", stop);
  ssh.stdin.end();
  ssh.stdout.resume();
  ssh.stderr.on("data", (text: Buffer) => (stderr = (stderr + text.toString()).slice(-STDERR_LENGTH_MAX)));
  await new Promise<unknown>((done) => {
    ssh.on("error", (error) => done((stderr = `cannot run ssh: ${errnoOf(error)}, so install OpenSSH`)));
    ssh.on("exit", (status) => (status === 0 ? done(null) : setTimeout(done, STDERR_WAIT_MS).unref()));
    ssh.on("close", done);
  });
  signal?.removeEventListener("abort", stop);
  ssh.stdout.destroy();
  ssh.stderr.destroy();
  return { ok: ssh.exitCode === 0 && !ssh.killed, stderr };
}

/** Returns the last messages as one line. It has no semicolon, which separates a proxy's failure from the remedy. */
export function summariseMessages(text: string): string {
  const lines = text.split("\n").flatMap((line) => line.trim().replace(/^channel \d+: |\.$/g, "") || []);
  return [...new Set(lines)].slice(-LINES_SHOWN_MAX).join(", ").replaceAll(";", ",") || "no message";
}
