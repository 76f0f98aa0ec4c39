/** Tests which lines `hunt --since` counts as changed, against a real Git repository. */
import { execFileSync } from "node:child_process";
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { readChangedLines } from "../../../../sim/cli/coverage/changed-lines.ts";

const TEN_LINES = Array.from("abcdefghij")
  .map((name) => `${name}();\n`)
  .join("");

function repository() {
  const directory = mkdtempSync(join(tmpdir(), "ciruela-changes-"));
  onTestFinished(() => rmSync(directory, { recursive: true }));
  const git = (...args) =>
    execFileSync("git", ["-c", "user.name=test", "-c", "user.email=test@example.org", ...args], {
      cwd: directory,
    });
  const write = (file, text) => writeFileSync(join(directory, file), text);
  mkdirSync(join(directory, "kernel/deep"), { recursive: true });
  write("kernel/deep/a.ts", TEN_LINES);
  git("init", "--quiet");
  git("add", ".");
  git("commit", "--quiet", "--no-gpg-sign", "--message", "first");
  const changed = (commit = "HEAD", bugs = []) =>
    Object.fromEntries(
      [...readChangedLines(commit, bugs, directory)].map(([file, lines]) => [
        file,
        [...lines].toSorted((a, b) => a - b),
      ]),
    );
  return { git, write, changed };
}

test("finds edited lines, the neighbours of deleted ones and untracked files, whatever Git's settings are", () => {
  const { git, write, changed } = repository();
  git("config", "diff.mnemonicPrefix", "true");
  git("config", "diff.interHunkContext", "9");
  git("config", "color.diff", "always");
  expect(changed()).toEqual({});
  write("kernel/deep/a.ts", TEN_LINES.replace("b()", "x()").replace("g();\n", ""));
  write("kernel/new.ts", "y();");
  write("other.ts", "z();");
  expect(changed()).toEqual({ "kernel/deep/a.ts": [2, 6, 7], "kernel/new.ts": [1] });
});

test("counts only the edited lines of a file that has moved", () => {
  const { git, write, changed } = repository();
  git("mv", "kernel/deep/a.ts", "kernel/b.ts");
  write("kernel/b.ts", TEN_LINES.replace("c()", "x()"));
  expect(changed()).toEqual({ "kernel/b.ts": [3] });
});

test("counts the lines of a planted bug, and renumbers the changes below it", () => {
  const { write, changed } = repository();
  const file = "kernel/deep/a.ts";
  expect(changed("HEAD", [{ file, before: "c();", after: "" }])).toEqual({ [file]: [2, 4] });
  write(file, TEN_LINES.replace("i()", "x()"));
  expect(changed("HEAD", [{ file, before: "c();", after: "y();\nz();" }])).toEqual({ [file]: [3, 4, 10] });
});

test.each(["nonesuch", "--output=x"])(
  "refuses %s as a commit, with the remedy for a shallow clone",
  (commit) => {
    expect(() => repository().changed(commit)).toThrow(/no such commit.*git fetch --unshallow/);
  },
);
