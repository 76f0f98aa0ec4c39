/** Tests the JSON log: line format, levels, escaping of untrusted text, and rate limiting. */
import { expect, test } from "vitest";
import { createLog, logLevel, type LogLevel } from "../../../../../adapters/daemon/monitoring/log.ts";

function createTestLog(level: LogLevel, machine: string | null = null) {
  const lines: string[] = [];
  const clock = { mono: 0 };
  const log = createLog({ level, machine, write: (line) => void lines.push(line), mono: () => clock.mono });
  const parsed = () => lines.map((line) => JSON.parse(line) as Record<string, unknown>);
  return { log, lines, clock, parsed };
}

test("writes each event as one JSON line with its level, time, name and fields", () => {
  const { log, lines, parsed } = createTestLog("info", "ab".repeat(16));
  log.trace("download_done", { image: "x", fetched_bytes: 3, whole: true, level: "mine" });
  expect(lines[0]?.endsWith("\n")).toBe(true);
  const { time, ...rest } = parsed()[0] ?? {};
  expect(rest).toEqual({
    level: "info",
    machine_id: "ab".repeat(16),
    event: "download_done",
    image: "x",
    fetched_bytes: 3,
    whole: true,
    level_: "mine",
  });
  expect(time).toMatch(/^\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{3}Z$/);
});

test("a startup log line contains machine_id exactly once, even when the logger adds machine_id to every line", () => {
  const machine = "ab".repeat(16);
  for (const each of [null, machine]) {
    const { log, lines, parsed } = createTestLog("info", each);
    log.trace("listening", { machine_id: machine });
    expect(parsed()[0]).toMatchObject({ event: "listening", machine_id: machine });
    expect(lines[0]?.match(/machine_id/g)).toHaveLength(1);
  }
});

test("the default log level includes a persistent problem, but omits the repeated retries that it causes", () => {
  const { log, parsed } = createTestLog("info");
  log.trace("download_resting", { path: "/site/a", code: "no_space", detail: "write: ENOSPC" });
  log.trace("upload_refused", { path: "/site/a", peer: "10.0.0.2:24783", reason: "signature_mismatch" });
  log.trace("problem", { about: "download /site/a", what: "the disk is full" });
  expect(parsed()).toMatchObject([{ level: "warn", event: "problem", about: "download /site/a" }]);
});

test("logs a public key by its fingerprint, and escapes the key's comment", () => {
  const { log, lines, parsed } = createTestLog("info");
  const key = "3b6a27bcceb6a42d62a3a8d02a6f0d73653215771de243a63ac048a18b59da29";
  log.trace("upload_accepted", { key, key_comment: 'ann@laptop", "level": "\u001b[2J' });
  expect(lines[0]?.trimEnd()).toMatch(/^[\x20-\x7e]*$/);
  expect(parsed()).toMatchObject([
    {
      level: "info",
      key: "SHA256:tAXFyTXI8xtDaujAEcwJslAYc9/6FKcUkd2Lw0xDhPo",
      key_comment: 'ann@laptop", "level": "\u001b[2J',
    },
  ]);
});

test("escapes control characters in untrusted fields, and truncates long values", () => {
  const { log, lines, parsed } = createTestLog("info");
  log.trace("upload_refused", { path: `a\nb\u001b[2J\u009b1m\u202eb"${"x".repeat(9_999)}` });
  expect(lines).toHaveLength(1);
  expect(lines[0]?.trimEnd()).toMatch(/^[\x20-\x7e]*$/);
  const path = String(parsed()[0]?.["path"]);
  expect(path.startsWith('a\nb\u001b[2J\u009b1m\u202eb"x')).toBe(true);
  expect(path.length).toBeLessThan(300);
});

test("omits events below the configured level, using the levels in the event table", () => {
  const { log, parsed } = createTestLog("warn");
  log.trace("listening", { address: "a" });
  log.trace("block_refused", { peer: "p" });
  log.trace("crashed", { error: "e" });
  expect(parsed().map((line) => [line["level"], line["event"]])).toEqual([
    ["warn", "block_refused"],
    ["error", "crashed"],
  ]);
});

test("the log suppresses and counts repeated identical lines within a rate-limit window, but still writes different lines", () => {
  const { log, clock, parsed } = createTestLog("info");
  for (let each = 0; each < 50; each++) log.trace("upload_refused", { reason: "a" });
  log.trace("upload_refused", { reason: "b" });
  clock.mono = 10_001;
  log.trace("upload_refused", { reason: "a" });
  const lines = parsed().map((line) => [line["event"], line["reason"], line["held"]]);
  expect(lines).toEqual([
    ...Array.from({ length: 5 }, () => ["upload_refused", "a", undefined]),
    ["upload_refused", "b", undefined],
    ["lines_held_back", "a", 45],
    ["upload_refused", "a", undefined],
  ]);
});

test("the log writes at most 1,000 lines of one event type per rate-limit window, even if their fields vary", () => {
  const { log, lines } = createTestLog("info");
  for (let each = 0; each < 10_000; each++) log.trace("upload_refused", { reason: `r${each}` });
  expect(lines).toHaveLength(1_000);
});

test.each([
  [{}, "info"],
  [{ RUST_LOG: "warn" }, "warn"],
  [{ RUST_LOG: "debug,tk_http=warn" }, "debug"],
  [{ RUST_LOG: "warn,ciruela=debug" }, "debug"],
  [{ RUST_LOG: "tk_http=trace" }, "info"],
  [{ RUST_LOG: "nonsense" }, "info"],
  [{ RUST_LOG: "debug", CIRUELA_LOG: "off" }, "silent"],
])("the environment %j selects the log level %s", (environment, level) => {
  expect(logLevel(environment)).toBe(level);
});

test("does not truncate a problem message, because it ends with the remedy", () => {
  const { log, parsed } = createTestLog("info");
  const what = `${"a long cause ".repeat(50)}: add this line`;
  log.trace("problem", { about: "keys", what });
  expect(parsed()).toMatchObject([{ what }]);
});
