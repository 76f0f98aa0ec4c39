/**
 * Tests the warnings about bytecode and databases on files that Python and SQLite have written.
 *
 * @module-tag ci
 */
import { execFileSync } from "node:child_process";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, describe, expect, test } from "vitest";
import { expandPatch } from "../../../../../adapters/cli/workflows/patch/patch-staging.ts";
import { createTreeFilters } from "../../../../../adapters/cli/workflows/patch/tree-filter.ts";
import { scanDirectoryIndex } from "../../../../../adapters/client/local/local-index.ts";
import { findRewrittenFiles } from "../../../../../adapters/client/local/rewritten-files.ts";
import { excludingStorage } from "../../../../../adapters/client/local/source-exclusions.ts";
import type { Reporter } from "../../../../../adapters/client/report/reporter.ts";
import { type ByteString, byteStringOfText } from "../../../../../kernel/core/base/text.ts";
import { writeFileTree } from "../../../../support/rig/cluster-rig.ts";

let source: string;
beforeEach(() => void (source = mkdtempSync(join(tmpdir(), "ciruela-rewritten-"))));
afterEach(() => rmSync(source, { recursive: true }));

const python = (...args: readonly string[]): void => void execFileSync("python3", ["-E", ...args]);
const compile = (mode: string): void => python("-m", "compileall", "-f", "--invalidation-mode", mode, source);

function createDatabase(name: string, mode: string): void {
  const script =
    "import sqlite3, sys; c = sqlite3.connect(sys.argv[1]); c.executescript(sys.argv[2]); c.close()";
  python("-c", script, join(source, name), `PRAGMA journal_mode=${mode}; CREATE TABLE IF NOT EXISTS t(a)`);
}

describe.each(["sync", "patch"])("%s", (command) => {
  async function warnings(...exclude: readonly string[]): Promise<readonly string[]> {
    const lines: string[] = [];
    const note = (line: string): void => void lines.push(line.replaceAll(source, "SRC"));
    const reporter = { note, data: note, report() {} } as unknown as Reporter;
    const put = { kind: "put", local: byteStringOfText(source), path: "" as ByteString } as const;
    if (command === "patch") await expandPatch([put], undefined, createTreeFilters({ exclude }, reporter));
    else await scanDirectoryIndex(source, reporter, excludingStorage({ exclude }, reporter));
    return lines;
  }

  test("warns once about bytecode that depends on file times, until a remedy is applied", async () => {
    writeFileTree(source, { "a/one.py": "A = 1\n", "b/two.py": "B = 2\n" });
    compile("timestamp");
    expect(await warnings()).toEqual([
      expect.stringMatching(
        /bytecode that depends on file times, such as "SRC\/.\/__pycache__\/.*; delete every __pycache__ and run `python3 -m compileall -f --invalidation-mode checked-hash SRC`, or exclude __pycache__$/,
      ),
    ]);
    expect(await warnings("__pycache__")).toEqual([]);
    expect(await warnings("!__pycache__/")).toEqual([]);
    expect(await warnings("!*.pyc")).toHaveLength(1);
    for (const mode of ["checked-hash", "unchecked-hash"]) {
      compile(mode);
      expect(await warnings()).toEqual([]);
    }
  });

  test("accepts bytecode outside __pycache__, which Python never compares with a source", async () => {
    writeFileTree(source, { "one.py": "A = 1\n" });
    python("-m", "compileall", "-b", "--invalidation-mode", "timestamp", source);
    expect(await warnings()).toEqual([]);
  });

  test("warns once about databases in WAL mode under any name, until a remedy is applied", async () => {
    writeFileTree(source, { "fake.db": "\x02".repeat(512) });
    for (const name of ["search.db", "places.idx"]) createDatabase(name, "WAL");
    expect(await warnings()).toEqual([
      expect.stringMatching(/in WAL mode: "SRC\/search.db", "SRC\/places.idx"; .*journal_mode=DELETE/),
    ]);
    createDatabase("search.db", "DELETE");
    expect(await warnings("!places.idx")).toEqual([]);
  });
});

test("reads a bounded sample of a large source, which includes a file that is named like a database", () => {
  createDatabase("last.db", "WAL");
  const count = 20_000;
  const nameAt = (at: number): string => (at === count - 1 ? "last.db" : `${at}.${at % 2 ? "pyc" : "bin"}`);
  let reads = 0;
  const pathAt = (at: number): ByteString => {
    reads += 1;
    return `/${nameAt(at)}` as ByteString;
  };
  const table = { count, sizeAt: () => 4096, nameAt, pathAt };
  expect(findRewrittenFiles(source, table, { files: [], overrides: [] }).databases).toEqual(["/last.db"]);
  expect(reads).toBe(201);
});
