/** Tests the extraction of limits from the source code. */
import { expect, test } from "vitest";
import { limitsOf, printLimits, readLimits } from "../../../packaging/manual/extract-limits.ts";

test("printLimits prints one Markdown table row for each limit constant", () => {
  const printed = printLimits(limitsOf("kernel/x.ts", "const WAIT_MS_MAX = 5_000; // a | b"));
  expect(printed.split("\n").slice(2)).toEqual([
    "| `WAIT_MS_MAX` | 5_000 | ms | a \\| b | kernel/x.ts |",
    "",
  ]);
});

test("extracts each limit's value, unit and reason from a doc comment or a trailing comment", () => {
  const text = [
    "/** As many as a",
    " * crowd. And more. */",
    "export const CROWD_MAX = 2 ** 3;",
    "const WAIT_MS_MAX = 5_000; // no client waits longer",
    "const OTHER = 1;",
    "const NAME_BYTES_MAX = 255;",
  ].join("\n");
  expect(limitsOf("kernel/x.ts", text)).toEqual([
    { name: "CROWD_MAX", value: "2 ** 3", unit: "", reason: "As many as a crowd", file: "kernel/x.ts" },
    {
      name: "WAIT_MS_MAX",
      value: "5_000",
      unit: "ms",
      reason: "no client waits longer",
      file: "kernel/x.ts",
    },
    { name: "NAME_BYTES_MAX", value: "255", unit: "bytes", reason: "", file: "kernel/x.ts" },
  ]);
});

test("readLimits finds both the server's default limits and the *_MAX constants in the repository's source code", () => {
  const names = new Set(readLimits().map(({ name }) => name));
  for (const name of ["packetBytesMax", "futureSkewMs", "FRAME_BYTES_MAX", "ENTRIES_MAX", "CONNECTIONS_MAX"])
    expect(names.has(name)).toBe(true);
});
