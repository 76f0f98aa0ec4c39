/** Tests the release check with shell commands as its parts. */
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, expect, test, vi } from "vitest";
import { listParts } from "../../../packaging/release-check/parts.ts";
import { expectRequirements, REQUIREMENTS } from "../../../packaging/release-check/requirements.ts";
import { reportParts, runParts } from "../../../packaging/release-check/run-parts.ts";
import { formatRowResult } from "../../integration/interop/report.ts";

let directory: string;
beforeEach(() => void (directory = mkdtempSync(join(tmpdir(), "ciruela-release-check-"))));
afterEach(() => {
  vi.unstubAllEnvs();
  rmSync(directory, { recursive: true });
});

function check(scripts: Record<string, string>, { run = true, ...options } = {}) {
  const [lines, trace] = [[] as string[], join(directory, "trace")];
  const parts = Object.entries(scripts).map(([name, script]) => ({
    name,
    command: ["sh", "-c", `printf '${name} ' >> ${trace}; ${script}`],
  }));
  const print = (line: string) => lines.push(line);
  const settings = { directory, sources: "one", keepPassed: false, findMissing: () => [], print, ...options };
  writeFileSync(trace, "");
  if (run) runParts({ ...settings, print: () => {} }, parts);
  const status = reportParts(settings, parts);
  return { status, ran: readFileSync(trace, "utf8").trim(), report: lines.join("\n") };
}

test("continues after a failure, and resumes with the parts that failed or were interrupted", () => {
  const first = check({ "x/a": "echo why >&2; false", b: "true", c: "kill $$", d: "true" });
  expect(first).toMatchObject({ status: 1, ran: "x/a b c d" });
  expect(readFileSync(/^failed +x\/a: see (.*)/m.exec(first.report)![1]!, "utf8")).toBe("why\n");
  writeFileSync(join(directory, "d.json"), "{");
  expect(check({ "x/a": "true", b: "true", c: "true", d: "true" })).toMatchObject({
    status: 0,
    ran: "x/a c d",
  });
});

test("accepts a pass of other sources only on request, and then names them", () => {
  const parts = { a: "true" };
  check(parts);
  expect(check(parts, { sources: "two", run: false }).status).toBe(2);
  expect(check(parts, { sources: "two", keepPassed: true })).toEqual({
    status: 0,
    ran: "",
    report: expect.stringContaining("on the sources one"),
  });
  expect(check(parts, { sources: "two" }).ran).toBe("a");
});

test("skips a part while a requirement is missing, but does not hide an earlier failure", () => {
  const [parts, findMissing] = [{ a: "false" }, () => ["root"]];
  expect(check(parts, { findMissing })).toEqual({
    status: 0,
    ran: "",
    report: "skipped a: needs root\n0 passed, 1 skipped, 0 pending, 0 failed",
  });
  expect(check(parts).ran).toBe("a");
  expect(check(parts, { findMissing })).toMatchObject({ status: 1, ran: "" });
});

test("lists the cases that a part has skipped", () => {
  const outcome = { kind: "skipped", why: "no history" };
  const row = formatRowResult({ row: { id: "mixed" }, outcome, seconds: 0 }, false);
  const file = "a.test.ts (3 tests | 1 skipped)";
  const { report } = check({ a: `printf '1 of 2\\r${row}\\nother\\n quick ${file} 5ms\\n'` });
  expect(report).toContain(`\n    ${row}\n    ${file}\n1 passed`);
});

test("every requirement belongs to a part, and no two parts share a name", () => {
  const names = listParts().map(({ name }) => name);
  expect(
    Object.keys(REQUIREMENTS).filter((prefix) => !names.some((name) => name.startsWith(prefix))),
  ).toEqual([]);
  expect(new Set(names).size).toBe(names.length);
});

test("names the package of a missing program", () => {
  vi.stubEnv("PATH", directory);
  expect(() => expectRequirements("reader-examples")).toThrow("needs Go 1.25, package php-cli");
  writeFileSync(join(directory, "php"), "");
  expect(() => expectRequirements("reader-examples")).toThrow(/needs Go 1.25$/);
});

test("the nightly workflow leaves out only the parts that other workflows run", () => {
  const workflow = readFileSync(".github/workflows/nightly.yml", "utf8");
  const omitted = Array.from(workflow.matchAll(/\.name != "(.+?)"/g), ([, name]) => name);
  const commands = listParts().flatMap(({ name, command }) =>
    omitted.includes(name) ? [command.join(" ")] : [],
  );
  expect(commands).toEqual([".ci/run", expect.stringMatching(/^npm run sim -- hunt /)]);
});
