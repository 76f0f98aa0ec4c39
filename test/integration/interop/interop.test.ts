/**
 * Tests the interop runner: a sample of its rows (test cases) passes, injected faults are detected, and invalid options
 * are rejected before anything runs.
 */
import { beforeAll, expect, test } from "vitest";
import { build } from "../../support/ensure-built.ts";
import { buildCommit } from "./harness/build-old-release.ts";
import { type InteropOptions, parseOptions } from "./options.ts";
import { formatRowResult, summaryOf } from "./report.ts";
import type { InteropRow } from "./harness/row.ts";
import { ROWS } from "./all-rows.ts";
import { type RowResult, runRows, skipReason } from "./runner.ts";
import { failRow } from "./harness/assertions.ts";

beforeAll(build);

const optionsOf = (...args: readonly string[]): InteropOptions => parseOptions(args);

function rowOf(id: string): InteropRow {
  return ROWS.find((row) => row.id === id) ?? failRow(`there is no row ${id}`);
}

test("every interop test case has a unique ID made of lowercase letters, digits and hyphens", () => {
  expect(ROWS.length).toBeGreaterThanOrEqual(100);
  expect(new Set(ROWS.map(({ id }) => id)).size).toBe(ROWS.length);
  for (const { id } of ROWS) expect(id).toMatch(/^[a-z0-9-]{4,36}$/);
});

/** Rows that query each server in isolation. Both server roles run our build here, so one server is enough. */
const SINGLE_SERVER_ROWS = /^(reject-|destination-wrong)/;
const SAMPLE_ROWS = [
  "append-odd-names",
  "replace-to-other",
  "sync-dead-cluster",
  "edit-two-clusters",
  ...["no-config", "level", "signature", "exists", "append-only", "other-than-old"].map(
    (id) => `reject-${id}`,
  ),
  "source-missing",
  "destination-wrong",
  "killed-client-when-safe",
];

async function expectRowPasses(id: string): Promise<void> {
  const row = rowOf(id);
  const [result] = await runRows(
    [SINGLE_SERVER_ROWS.test(id) ? { ...row, cluster: "s" } : row],
    optionsOf(),
    () => undefined,
  );
  expect(result?.outcome).toEqual({ kind: "green" });
}

test.each(SAMPLE_ROWS)(
  "the interop test case %s passes when this build is both the client and the servers",
  expectRowPasses,
);

test("a server that is killed during a download resumes from the blocks it already has", () =>
  expectRowPasses("killed-in-download-other"));

test("with --plant, the interop runner passes a test case only if it detects its injected fault", async () => {
  const options = optionsOf("--plant");
  const row = rowOf("append-to-server");
  const [found] = await runRows([row], options, () => undefined);
  expect(found?.outcome).toEqual({ kind: "green" });
  const harmless = { ...row, plant: { ...row.plant, what: "nothing happens", act: () => undefined } };
  const results = await runRows([harmless], options, () => undefined);
  expect(results[0]?.outcome).toMatchObject({ kind: "red", why: "still passes although nothing happens" });
  expect(summaryOf(results, 1, true)).toMatchObject({ green: 0, red: 1, skipped: 0 });
});

test("the interop runner fails a test case and shows the server's output when the server exits at startup", async () => {
  const placeholders = "{config} {db} {ip} {port} {machine_id}";
  const options = optionsOf("--server", `sh -c 'echo no >&2; exit 7' ${placeholders}`);
  const [result] = await runRows([rowOf("append-to-server")], options, () => undefined);
  expect(result?.outcome).toMatchObject({
    kind: "red",
    why: "server 1 (server) exited with 7 during startup",
    logs: expect.stringMatching(/server 1 \(server\):\n\s+no/),
  });
});

test("the interop runner skips a test case, with a reason, when an external client does not support a feature that it needs", () => {
  const row = {
    ...ROWS[0],
    id: "needy",
    needs: [{ role: "client", feature: "wings" }],
  } as InteropRow;
  expect(skipReason(row, optionsOf().commands)).toBeNull();
  expect(skipReason(row, optionsOf("--client", "ciruela").commands)).toBe(
    "the external client does not support: wings",
  );
  expect(skipReason(row, optionsOf("--client", "x", "--ours", "client").commands)).toBeNull();
  const result: RowResult = {
    row,
    outcome: { kind: "skipped", why: "the external client does not support: wings" },
    seconds: 0,
  };
  expect(formatRowResult(result, false)).toMatch(
    /^needy +skipped +0\.0 {2}the external client does not support: wings$/,
  );
  expect(summaryOf([result], 1, false)).toMatchObject({ rows: 1, green: 0, red: 0, skipped: 1 });
});

test("buildCommit returns an error that names the commit when the Git checkout does not contain it", async () => {
  expect(await buildCommit("0".repeat(40), process.cwd(), "/proc/none")).toEqual({
    ok: false,
    why: expect.stringMatching(/is built from commit 0{40}, which this checkout does not have/),
  });
});

test("the interop runner splits the --client command with shell quoting rules and preserves its {placeholders}", () => {
  const { commands } = optionsOf("--client", `env "A=b c" 'd e'f ci\\ ruela --port {port} {args} -- {hosts}`);
  expect(commands.client.words).toEqual([
    "env",
    "A=b c",
    "d ef",
    "ci ruela",
    "--port",
    "{port}",
    "{args}",
    "--",
    "{hosts}",
  ]);
});

test.each([
  [["--jobs", "0"], /--jobs/],
  [["--wings"], /wings/],
  [["--ours", "wings"], /there are server, other-server, client/],
  [["--client", "ciruela 'x"], /unclosed quote/],
  [["--client", " "], /empty/],
  [["--client", "ciruela {wings}"], /unknown placeholder \{wings\}/],
  [["--server", "x {config} {db} {ip} {port}"], /\{machine_id\} is missing/],
])("the interop runner rejects the invalid options %j", (args, expectedError) => {
  expect(() => parseOptions(args)).toThrow(expectedError);
});
