/**
 * Prompts for a passphrase as OpenSSH does: on the terminal without echo, or through the SSH_ASKPASS program if there
 * is no terminal.
 *
 * SSH_ASKPASS_REQUIRE is honoured: `force` always uses the program, `prefer` uses it if there is a display, and `never`
 * uses only the terminal.
 *
 * Source: ssh(1), ENVIRONMENT.
 */
import { spawnSync, type SpawnSyncReturns } from "node:child_process";
import { openSync } from "node:fs";
import { closeQuietly, tryOr } from "../../process/io/os-error.ts";
import { escapeForTerminal } from "../../process/io/terminal-escaping.ts";
import { type Environment, IS_WINDOWS } from "../../process/platform.ts";
import { hasConsoleUser, promptAtConsole } from "./windows-console.ts";

const SLOW_ROUNDS = 48; // This many KDF rounds take a second or two. ssh-keygen uses 16 or 24 by default.

const TERMINAL = "/dev/tty";
/**
 * We read the passphrase in a shell so that Ctrl-C interrupts the prompt. The script always restores echo, and then
 * re-raises the signal.
 */
const PROMPT_SCRIPT = `saved=$(stty -g) || exit 1
for signal in INT TERM HUP; do
  trap "stty $saved; echo >&2; trap - $signal; kill -$signal $$" $signal
done
printf %s "$1" >&2
stty -echo
IFS= read -r answer; status=$?
stty "$saved"; echo >&2
[ $status = 0 ] || exit 1
printf %s "$answer"`;

/** Prompts for a key's passphrase. Returns null if prompting is impossible or the user cancels. */
export function promptForPassphrase(
  keyLocation: string,
  isRetry: boolean,
  rounds: number,
  environment: Environment,
): string | null {
  const slow = rounds > SLOW_ROUNDS ? ` (${rounds} KDF rounds, which take a few seconds)` : "";
  const prompt = `${isRetry ? "Bad passphrase, try again" : "Enter passphrase"} for ${escapeForTerminal(keyLocation)}${slow}: `;
  return promptForSecret(prompt, environment);
}

/** @param mayUseTerminal false to behave as if the process had no terminal */
export function promptForSecret(
  prompt: string,
  environment: Environment,
  mayUseTerminal = true,
): string | null {
  const askpass = environment["SSH_ASKPASS"] ?? "";
  const rule = environment["SSH_ASKPASS_REQUIRE"]?.toLowerCase() ?? "";
  const hasDisplay = ["DISPLAY", "WAYLAND_DISPLAY"].some((name) => (environment[name] ?? "") !== "");
  const preferred = rule === "force" || (rule === "prefer" && hasDisplay);
  if (preferred && askpass !== "") return runAskpass(askpass, prompt);
  if (rule === "force") return null;
  if (mayUseTerminal && IS_WINDOWS && hasConsoleUser()) return promptAtConsole(prompt);
  const terminal = IS_WINDOWS || !mayUseTerminal ? null : tryOr(null, () => openSync(TERMINAL, "r+")); // A process may have none.
  if (terminal === null) return askpass === "" || rule === "never" ? null : runAskpass(askpass, prompt);
  try {
    const shell = spawnSync("/bin/sh", ["-c", PROMPT_SCRIPT, "sh", prompt], {
      stdio: [terminal, "pipe", terminal],
      encoding: "utf8",
    });
    return outputOf(shell);
  } finally {
    closeQuietly(terminal);
  }
}

function runAskpass(askpass: string, prompt: string): string | null {
  const result = spawnSync(askpass, [prompt], { stdio: ["ignore", "pipe", "inherit"], encoding: "utf8" });
  return outputOf(result)?.replace(/\r?\n$/, "") ?? null;
}

/**
 * Returns the prompt's output, or null if it failed. A signal that killed the prompt is re-emitted here, because this
 * process was blocked and did not handle it.
 */
function outputOf({ status, signal, stdout }: SpawnSyncReturns<string>): string | null {
  if (signal !== null) process.emit(signal, signal);
  return status === 0 ? stdout : null;
}
