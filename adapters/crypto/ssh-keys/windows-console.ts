/**
 * Reads a passphrase from the Windows console without echo.
 *
 * Keys are unlocked synchronously, but Node.js reads Unicode from a console only through a stream. A second Node.js
 * process therefore shows the prompt.
 */
import { spawnSync } from "node:child_process";
import { openSync } from "node:fs";
import { isatty } from "node:tty";
import { closeQuietly } from "../../process/io/os-error.ts";

const INTERRUPTED_STATUS = 130;
/** In raw mode, the keys arrive as characters: 3 is Ctrl-C, 4 is Ctrl-D, 26 is Ctrl-Z, and 8 or 127 is Backspace. */
const PROMPT_SCRIPT = String.raw`
const { stdin, stderr } = process;
const typed = [];
const end = (status) => {
  stdin.setRawMode(false);
  stderr.write("\n");
  if (status === 0) require("node:fs").writeSync(1, typed.join(""));
  process.exit(status);
};
stdin.setRawMode(true).setEncoding("utf8");
stderr.write(process.argv[1]);
stdin.on("data", (text) => {
  for (const key of text) {
    if (key === "\r" || key === "\n") end(0);
    else if (key === "\x03") end(${INTERRUPTED_STATUS});
    else if (key === "\x04" || key === "\x1a") end(1);
    else if (key === "\b" || key === "\x7f") typed.pop();
    else typed.push(key);
  }
});`;

/** Returns true if a user is at the console. A CI job also has a console, but redirects all of its streams. */
export function hasConsoleUser(): boolean {
  return [0, 1, 2].some(isatty);
}

/** Shows the prompt and returns the passphrase, or null if the user cancels. Ctrl-C interrupts this process too. */
export function promptAtConsole(prompt: string): string | null {
  const input = openSync(String.raw`\\.\CONIN$`, "r+");
  const output = openSync(String.raw`\\.\CONOUT$`, "r+");
  try {
    const { status, stdout } = spawnSync(process.execPath, ["--eval", PROMPT_SCRIPT, "--", prompt], {
      stdio: [input, "pipe", output],
      encoding: "utf8",
    });
    if (status === INTERRUPTED_STATUS) process.emit("SIGINT", "SIGINT");
    return status === 0 ? stdout : null;
  } finally {
    closeQuietly(input);
    closeQuietly(output);
  }
}
