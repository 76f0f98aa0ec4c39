/**
 * Runs the manual's Go and PHP examples while the directory that they read is atomically replaced. Requires Go 1.25 and
 * the Debian package `php-cli`.
 */
import { execFileSync } from "node:child_process";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import koffi from "koffi";
import { afterAll, expect, test } from "vitest";
import { readDocExample } from "../unit/readers/doc-examples.ts";
import { pause, spawnProcess } from "../support/rig/child-processes.ts";
import { writeFileTree } from "../support/rig/cluster-rig.ts";

const [AT_FDCWD, RENAME_EXCHANGE] = [-100, 2];
const VERSIONS = 300;
const rename = koffi.load("libc.so.6").func("int renameat2(int, const char *, int, const char *, int)");
const directory = mkdtempSync(join(tmpdir(), "ciruela-examples-"));
afterAll(() => rmSync(directory, { recursive: true }));

/** Builds the Go example. Like the PHP one, it prints both files whenever they change and exits at the last version. */
function goCommand(site: string): readonly string[] {
  const text = `package main
import ("errors"; "fmt"; "os")
var seen string
func request() error {
${readDocExample("go", site)}
  if both := string(page) + " " + string(style); both != seen { seen = both; fmt.Println(both) }
  return errors.Join(pageErr, styleErr)
}
func main() {
  for seen != "${VERSIONS} ${VERSIONS}" { if err := request(); err != nil { panic(err) } }
}`;
  writeFileSync(join(directory, "main.go"), text);
  execFileSync("go", ["build", "-o", "example", "main.go"], { cwd: directory });
  return [join(directory, "example")];
}

function phpCommand(site: string): readonly string[] {
  const text = `for ($seen = ""; $seen !== "${VERSIONS} ${VERSIONS}"; ) {
${readDocExample("php", site)}
  if ("$page $style" !== $seen) echo $seen = "$page $style", "\\n";
}`;
  return ["php", "-r", text];
}

test.each([
  ["Go", goCommand],
  ["PHP", phpCommand],
])("the %s example never mixes files from two versions", { timeout: 300_000 }, async (name, commandFor) => {
  const version = (number: number): string =>
    writeFileTree(join(directory, `${name}-${number}`), {
      "index.html": `${number}`,
      "style.css": `${number}`,
    });
  const site = version(0);
  const program = spawnProcess(commandFor(site));
  for (let number = 1; number <= VERSIONS; number++) {
    await pause(5);
    expect(rename(AT_FDCWD, version(number), AT_FDCWD, site, RENAME_EXCHANGE)).toBe(0);
  }
  const { status, stdout, stderr } = await program.ended;
  expect({ status, stderr }).toEqual({ status: 0, stderr: "" });
  const lines = stdout.trimEnd().split("\n");
  expect(lines.filter((line) => !/^(\d+) \1$/.test(line))).toEqual([]);
  expect(lines.length).toBeGreaterThan(VERSIONS / 10);
});
