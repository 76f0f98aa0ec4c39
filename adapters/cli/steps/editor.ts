/** The user's editor, and questions at a terminal. */
import { spawnSync } from "node:child_process";
import { existsSync, statSync, writeFileSync } from "node:fs";
import { delimiter, join } from "node:path";
import { createInterface } from "node:readline/promises";
import { isatty } from "node:tty";
import { escaped } from "../../printable.ts";
import { startProgram } from "../../program.ts";
import { formatBytes, printable, quoted } from "../output/text.ts";

const EDITOR_VARIABLES = ["CIRUELA_EDITOR", "VISUAL", "EDITOR"];
const EDITORS = ["vim", "vi", "nano", "editor"];
const STDIN = 0;
const STDERR = 2;
const DIFFERENCE_BYTES_MAX = 64 * 1024 * 1024; // of the lines that are shown; of more the sizes are

/** Why editing failed, or null. The file keeps what the editor has written in both cases. */
export async function edit(file: string): Promise<string | null> {
  const editor = findEditor();
  if (editor === null)
    return `no editor was found: set one of ${EDITOR_VARIABLES.join(", ")}, or install one of ${EDITORS.join(", ")}`;
  const status = await runEditor(editor, file);
  if (status !== null) return `the editor ${quoted(editor)} ${status}: nothing was uploaded`;
  return existsSync(file) ? null : `the editor ${quoted(editor)} removed the file: nothing was uploaded`;
}

/** The first variable that is set, whole, as 0.6.12 takes it; else the first that is in PATH. */
function findEditor(): string | null {
  for (const name of EDITOR_VARIABLES) {
    const editor = process.env[name] ?? "";
    if (editor !== "") return editor;
  }
  const folders = (process.env["PATH"] ?? "").split(delimiter);
  return EDITORS.find((name) => folders.some((folder) => existsSync(join(folder, name)))) ?? null;
}

/**
 * A program by its name or file, which may have blanks in it, as 0.6.12 takes it. Else it is words for a shell, such as
 * `code --wait`, as git takes them.
 */
function commandOf(editor: string): readonly string[] {
  if (!/\s/.test(editor.trim()) || existsSync(editor)) return [editor];
  return ["sh", "-c", `${editor} "$@"`, "sh"];
}

/** While it runs, Ctrl-C is for the editor. Null when it ended with 0. */
async function runEditor(editor: string, file: string): Promise<string | null> {
  const ignore = () => {};
  const listeners = process.listeners("SIGINT");
  process.removeAllListeners("SIGINT");
  process.on("SIGINT", ignore);
  try {
    const started = await startProgram([...commandOf(editor), file], { stdio: "inherit" });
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

/** Whether the user can be asked. */
export function isTerminal(): boolean {
  return isatty(STDIN) && isatty(STDERR);
}

/** True for yes; the end of the input is no. */
export async function agrees(question: string): Promise<boolean> {
  const lines = createInterface({ input: process.stdin, output: process.stderr, terminal: false });
  process.stderr.write(`${escaped(question)} [y/n] `);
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

/** Lines that differ, as `diff` prints them; the sizes for a binary or very long file, or without that program. */
export function differenceOf(
  before: Uint8Array,
  file: string,
  folder: string,
  name: string,
): readonly string[] {
  const old = join(folder, "before");
  writeFileSync(old, before);
  const labels = ["--label", printable(name), "--label", `${printable(name)} (edited)`];
  const { status, stdout } = spawnSync("diff", ["-u", ...labels, "--", old, file], {
    maxBuffer: DIFFERENCE_BYTES_MAX,
  });
  const DIFFERENT = 1;
  if (status === DIFFERENT && stdout.length > 0)
    return stdout
      .toString()
      .trimEnd()
      .split("\n")
      .map((line) => printable(line.replaceAll("\t", "    ")));
  const sizes = [before.length, statSync(file).size].map(formatBytes).join(" before, ");
  return [`${printable(name)}: ${sizes} now`];
}
