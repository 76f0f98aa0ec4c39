/**
 * Runs the scripts of `ciruela completion` in each shell that is installed. Bash is required.
 *
 * @module-tag ci
 */
import { spawnSync } from "node:child_process";
import { existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { delimiter, join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import { loadAllCommands } from "../../../../../adapters/cli/args/command-line.ts";
import {
  generateCompletionScript,
  SHELLS,
  type Shell,
} from "../../../../../adapters/cli/commands/completion.ts";
import { buildHelpModel } from "../../../../../adapters/cli/args/help-model.ts";
import { build } from "../../../../support/ensure-built.ts";
import { CLIENT_PROGRAM } from "../../../../support/rig/server-config.ts";
import { WAIT_TIMEOUT_MS } from "../../../../support/time-limits.ts";

const describeClient = await loadAllCommands();

const searchPath = (process.env["PATH"] ?? "").split(delimiter);
const installedShells = SHELLS.filter((shell) =>
  searchPath.some((directory) => existsSync(join(directory, shell))),
);

let directory: string;
beforeAll(() => {
  directory = mkdtempSync(join(tmpdir(), "ciruela-completion-"));
  const client = buildHelpModel((write) => describeClient("1.2.3", write));
  for (const shell of SHELLS)
    writeFileSync(join(directory, shell), generateCompletionScript(shell, client, "1.2.3"));
  mkdirSync(join(directory, "work", "a directory"), { recursive: true });
  writeFileSync(join(directory, "work", "a key"), "");
});
afterAll(() => rmSync(directory, { recursive: true, force: true }));

/** For each shell, returns the completions that it offers for the last word of a command line. */
const completers: Readonly<Record<Shell, (line: string) => readonly string[]>> = {
  /** Splits the line as readline does, which also breaks words at "=" and ":". */
  bash(line) {
    const words = line.split(/(?<=[=:])|(?=[=:])| /);
    const script = `source "$1"; shift; COMP_WORDS=("$@"); COMP_CWORD=$(($# - 1))
      "$(complete -p "$1" | sed 's/.*-F \\([^ ]*\\) .*/\\1/')"; printf '%s\\n' "\${COMPREPLY[@]}"`;
    return runForLines("bash", ["--norc", "-c", script, "bash", join(directory, "bash"), ...words]);
  },
  fish(line) {
    const script = `source $argv[1]; complete -C $argv[2]`;
    const lines = runForLines("fish", ["--no-config", "-c", script, join(directory, "fish"), line]);
    return lines.map((each) => each.replace(/\t.*/, ""));
  },
  /** Runs zsh in a pseudo-terminal, with a key binding that records the offered completions. */
  zsh(line) {
    const script = `
      zmodload zsh/zpty
      zpty shell zsh -f -i
      zpty -w shell "PS1= RPS1=; autoload -Uz compinit; compinit -u -D; source $1"
      zpty -w shell "note() { zle -R; local -a found; compadd() { builtin compadd -O found \\"\\$@\\"; print -rl -- \\$found >> $3 }; zle complete-word; print READY; exit }"
      zpty -w shell "zle -N note; bindkey '^X' note; print RE''ADY"
      zpty -r shell seen '*READY*'
      zpty -w -n shell "$2"$'\\x18'
      while zpty -r shell seen; do :; done`;
    const out = join(directory, "offered");
    rmSync(out, { force: true });
    runForLines("zsh", ["-f", "-c", script, "zsh", join(directory, "zsh"), line, out]);
    const lines = existsSync(out) ? readFileSync(out, "utf8").split("\n") : [];
    return [...new Set(lines.filter((each) => each !== ""))]; // zsh adds descriptions separately
  },
};

function runForLines(program: string, args: readonly string[]): readonly string[] {
  const { stdout, stderr, status } = spawnSync(program, args, {
    cwd: join(directory, "work"),
    encoding: "utf8",
    env: { PATH: process.env["PATH"], HOME: directory, TERM: "dumb", CIRUELA_NAME_FOR_TEST: "x" },
    timeout: WAIT_TIMEOUT_MS,
  });
  expect({ status, stderr }).toEqual({ status: 0, stderr: "" });
  return stdout.split("\n").filter((line) => line !== "");
}

test("bash is installed, so the completion tests run in at least one shell", () => {
  expect(installedShells).toContain("bash");
});

test.each(installedShells)("%s completes commands, options and option values", (shell) => {
  const complete = completers[shell];
  const commands = describeClient("1.2.3", () => {}).commands.map((each) => each.name());
  expect(complete("ciruela ")).toEqual(expect.arrayContaining(commands));
  expect(complete("ciruela --port 80 pat").map((each) => each.trim())).toEqual(["patch"]);
  expect(complete("ciruela sync --early-f").map((each) => each.trim())).toEqual(["--early-fraction"]);
  expect(complete("ciruela sync --confirm au").map((each) => each.trim())).toEqual(["auto"]);
  expect(complete("ciruela completion z").map((each) => each.trim())).toEqual(["zsh"]);
  expect(complete("ciruela sync --key-from-env CIRUELA_NAME_").map((each) => each.trim())).toEqual([
    "CIRUELA_NAME_FOR_TEST",
  ]);
  expect(complete("ciruela-server --check").map((each) => each.trim())).toEqual(["--check-config"]);
  expect(complete("ciruela-server --port 80 key").map((each) => each.trim())).toEqual(["keygen"]);
  expect(complete("ciruela-server keygen --a").map((each) => each.trim())).toEqual(["--add"]);
});

test("bash completes files for keys, only directories for sources, and nothing for remote paths", () => {
  const { bash } = completers;
  expect(bash("ciruela sync -i a").toSorted()).toEqual(["a directory", "a key"]);
  expect(bash("ciruela sync --identity=a").toSorted()).toEqual(["a directory", "a key"]);
  expect(bash("ciruela sync --replace a")).toEqual(["a directory"]);
  expect(bash("ciruela sync --replace a:/si")).toEqual([]);
  expect(bash("ciruela ls -d /")).toEqual([]);
  expect(bash("ciruela sync -- --e")).toEqual([]);
  expect(bash("ciruela-server keygen a").toSorted()).toEqual(["a directory", "a key"]);
});

test("`completion` prints the completion script for a supported shell and rejects other shells", async () => {
  await build();
  const client = (shell: string) =>
    spawnSync(process.execPath, [CLIENT_PROGRAM, "completion", shell], { encoding: "utf8" });
  expect(client("zsh")).toMatchObject({
    status: 0,
    stdout: expect.stringMatching(/^#compdef ciruela ciruela-server\n/),
  });
  expect(client("tcsh")).toMatchObject({ status: 64, stderr: expect.stringContaining("bash, zsh, fish") });
});
