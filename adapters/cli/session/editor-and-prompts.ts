/** Runs the user's editor, shows diffs, merges edits, and asks questions on the terminal. */
import { spawnSync } from "node:child_process";
import { existsSync, statSync, writeFileSync } from "node:fs";
import { delimiter, join } from "node:path";
import { createInterface } from "node:readline/promises";
import { isatty } from "node:tty";
import { escapeForTerminal } from "../../process/io/terminal-escaping.ts";
import { type SpawnResult, startProgram } from "../../process/spawn.ts";
import { formatBytes, printable, quoted } from "../../client/report/text-formatting.ts";
import { IS_WINDOWS, isCiJob } from "../../process/platform.ts";
import type { ChoicePrompt, Prompt } from "../../client/settings.ts";

const EDITOR_VARIABLES = ["CIRUELA_EDITOR", "VISUAL", "EDITOR"];
const EDITORS = ["vim", "vi", "nano", "editor"];
const FILES_DIFFER_STATUS = 1;
const STDIN = 0;
const STDERR = 2;
/** Maximum size of the diff output. For a larger diff, only the file sizes are shown. */
const DIFF_BYTES_MAX = 64 * 1024 * 1024;

/**
 * Opens the file in the user's editor. Returns an error message, or null on success. Saved edits stay in the file
 * either way.
 */
export async function editFile(file: string): Promise<string | null> {
  const editor = findEditor();
  if (editor === null)
    return `no editor was found: set one of ${EDITOR_VARIABLES.join(", ")}, or install one of ${EDITORS.join(", ")}`;
  const status = await runEditor(editor, file);
  if (status !== null) return `the editor ${quoted(editor)} ${status}: nothing was uploaded`;
  return existsSync(file) ? null : `the editor ${quoted(editor)} removed the file: nothing was uploaded`;
}

/**
 * Returns the full value of the first editor variable that is set, as 0.6.12 does, or else the first known editor in
 * PATH, which on Windows is Notepad.
 */
function findEditor(): string | null {
  for (const name of EDITOR_VARIABLES) {
    const editor = process.env[name] ?? "";
    if (editor !== "") return editor;
  }
  if (IS_WINDOWS) return "notepad";
  const directories = (process.env["PATH"] ?? "").split(delimiter);
  return EDITORS.find((name) => directories.some((directory) => existsSync(join(directory, name)))) ?? null;
}

/**
 * Starts the editor. A program name or an existing path, even one with spaces, is run directly, as in 0.6.12. Anything
 * else, such as `code --wait`, is run through the shell, as git does.
 */
function startEditor(editor: string, file: string): Promise<SpawnResult> {
  if (IS_WINDOWS) {
    // Many editors are batch files, which only cmd.exe can start. It does not interpret a quoted variable's value.
    const command = `${existsSync(editor) ? `"${editor}"` : editor} "%FILE_TO_EDIT%"`;
    const env = { ...process.env, FILE_TO_EDIT: file };
    return startProgram([command], { stdio: "inherit", shell: true, env });
  }
  const isProgram = !/\s/.test(editor.trim()) || existsSync(editor);
  return startProgram([...(isProgram ? [editor] : ["sh", "-c", `${editor} "$@"`, "sh"]), file], {
    stdio: "inherit",
  });
}

/**
 * Runs the editor, ignoring Ctrl-C in this process meanwhile. Returns null if it exits with status 0, or else how it
 * failed.
 */
async function runEditor(editor: string, file: string): Promise<string | null> {
  const ignore = () => {};
  const listeners = process.listeners("SIGINT");
  process.removeAllListeners("SIGINT");
  process.on("SIGINT", ignore);
  try {
    const started = await startEditor(editor, file);
    if (!started.ok) return started.detail;
    return await new Promise((done) => {
      started.value.once("close", (status, signal) => {
        if (status === 0) done(null);
        else done(status === null ? `was terminated by ${signal}` : `exited with status ${status}`);
      });
    });
  } finally {
    process.off("SIGINT", ignore);
    for (const listener of listeners) process.on("SIGINT", listener);
  }
}

/** Returns true if stdin and stderr are terminals, so that the user can be prompted. */
export function isInteractive(): boolean {
  return isatty(STDIN) && isatty(STDERR);
}

/** Asks a yes/no question and returns true for yes. End of input counts as no. */
export async function promptYesNo(question: string): Promise<boolean> {
  const lines = createInterface({ input: process.stdin, output: process.stderr, terminal: false });
  process.stderr.write(`${escapeForTerminal(question)} [y/n] `);
  try {
    for await (const line of lines) {
      if (/^y(es)?$/i.test(line.trim())) return true;
      if (/^no?$/i.test(line.trim())) return false;
      process.stderr.write("[y/n] ");
    }
    return false;
  } finally {
    lines.close();
  }
}

/**
 * Returns the lines of a unified diff. Falls back to the two file sizes if the diff is too long or `diff` is
 * unavailable.
 */
export function renderFileDiff(
  before: Uint8Array,
  file: string,
  directory: string,
  name: string,
): readonly string[] {
  const old = join(directory, "before");
  writeFileSync(old, before);
  const labels = ["--label", printable(name), "--label", `${printable(name)} (edited)`];
  const { status, stdout } = spawnSync("diff", ["-u", ...labels, "--", old, file], {
    maxBuffer: DIFF_BYTES_MAX,
  });
  if (status === FILES_DIFFER_STATUS && stdout.length > 0)
    return stdout
      .toString()
      .trimEnd()
      .split("\n")
      .map((line) => printable(line.replaceAll("\t", "    ")));
  const sizes = [before.length, statSync(file).size].map(formatBytes).join(" before, ");
  return [`${printable(name)}: ${sizes} now`];
}

/**
 * Adds the changes from `base` to `theirs` to the edited file, and marks conflicts as git does. Returns null, and leaves
 * the file unchanged, if it is binary or `diff3` is unavailable.
 */
export function mergeIntoFile(
  file: string,
  base: Uint8Array,
  theirs: Uint8Array,
  directory: string,
): "clean" | "conflict" | null {
  const [basePath, theirsPath] = [join(directory, "base"), join(directory, "theirs")];
  writeFileSync(basePath, base);
  writeFileSync(theirsPath, theirs);
  const labels = ["-L", "yours", "-L", "original", "-L", "deployed"];
  const { status, stdout } = spawnSync("diff3", ["-m", "-E", ...labels, file, basePath, theirsPath], {
    maxBuffer: DIFF_BYTES_MAX,
  });
  if (status !== 0 && status !== FILES_DIFFER_STATUS) return null;
  writeFileSync(file, stdout);
  return status === 0 ? "clean" : "conflict";
}

/** Returns a prompt, unless the output is JSON or no user is at the terminal. */
export function promptOf({ json }: { readonly json: boolean }): Prompt | undefined {
  return !json && isInteractive() ? promptYesNo : undefined;
}

/**
 * Like `promptOf`, for a choice between several actions. A script may run in a pseudo-terminal, so `--plain` and `CI` rule it out too.
 * They do not affect `promptOf`, because a missing confirmation can count as consent.
 */
export function choicePromptOf(format: {
  readonly json?: boolean;
  readonly plain?: boolean | null;
}): ChoicePrompt | undefined {
  const isScript = format.json === true || format.plain === true || isCiJob(process.env);
  return !isScript && isInteractive() ? promptChoice : undefined;
}

/** No choice is the default, so an empty line, `q` and the end of input all choose none. */
async function promptChoice(question: string, choices: readonly string[]): Promise<number | null> {
  const lines = createInterface({ input: process.stdin, output: process.stderr, terminal: false });
  const menu = [question, ...choices.map((choice, at) => `  ${at + 1}. ${choice}`)];
  const request = `Enter a number from 1 to ${choices.length}, or press Enter to quit: `;
  process.stderr.write(`${menu.map((line) => escapeForTerminal(line)).join("\n")}\n${request}`);
  try {
    for await (const line of lines) {
      if (/^(q(uit)?)?$/i.test(line.trim())) return null;
      const at = choices.findIndex((_, each) => `${each + 1}` === line.trim());
      if (at >= 0) return at;
      process.stderr.write(request);
    }
    return null;
  } finally {
    lines.close();
  }
}
