/** Tests how the builders read and extend executables. `executable.system.ts` runs the result. */
import { execFileSync, spawnSync } from "node:child_process";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { appendNote, architectureOf } from "../../../packaging/elf.ts";
import { readTarget } from "../../../packaging/executable/target.ts";
import { librariesOf } from "../../../packaging/layout.ts";

const SHELL = readFileSync("/bin/sh");

function writeProgram(bytes: Buffer): string {
  const directory = mkdtempSync(join(tmpdir(), "ciruela-elf-"));
  onTestFinished(() => rmSync(directory, { recursive: true }));
  writeFileSync(join(directory, "sh"), bytes, { mode: 0o755 });
  return join(directory, "sh");
}

test("reads the CPU and the libraries from the file, and refuses a library that servers may not have", () => {
  expect(architectureOf(SHELL)).toBe(process.arch);
  expect(librariesOf("/usr/bin/getconf")).toEqual(["libc6"]);
  const other = readFileSync("/usr/bin/getconf", "latin1").replace("libc.so.6", "libz.so.1");
  expect(() => librariesOf(writeProgram(Buffer.from(other, "latin1")))).toThrow("depends on libz.so.1");
});

test("an executable keeps its note and still runs after strip", () => {
  const file = writeProgram(appendNote(SHELL, "NAME", Buffer.from("the application")));
  spawnSync("strip", [file]);
  expect(readFileSync(file).includes("the application")).toBe(true);
  expect(execFileSync(file, ["-c", "echo runs"], { encoding: "utf8" })).toBe("runs\n");
});

test("refuses to embed a Node.js of another system or version", () => {
  expect(() => readTarget("package.json")).toThrow(/is not a Linux executable.*--node/);
  expect(() => readTarget("/bin/sh")).toThrow("is not the version of Node.js that runs this command");
});
