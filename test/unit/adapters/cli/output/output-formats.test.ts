/** Tests the line, JSON and progress-bar output formats against the same upload reports. */
import { expect, test } from "vitest";
import { createProgressBarReporter } from "../../../../../adapters/cli/output/plain/progress-bar-reporter.ts";
import { createJsonReporter } from "../../../../../adapters/cli/output/json-reporter.ts";
import { createLineReporter } from "../../../../../adapters/cli/output/plain/line-reporter.ts";
import type { Reporter } from "../../../../../adapters/client/report/reporter.ts";
import type { Address } from "../../../../../kernel/core/model/ids.ts";
import type { UploaderReport } from "../../../../../kernel/boundary/upload-events.ts";
import { formatReadError } from "../../../../../adapters/client/read/read-errors.ts";
import { ConnectionDiagnostics } from "../../../../../adapters/client/connection/diagnostics.ts";
import {
  ABORTED,
  ACCEPTED,
  finished,
  IMAGE,
  captureOutput,
  progress,
  received,
  rejected,
  SCAN,
  SCANNED,
  UNREACHABLE,
} from "./report-fixtures.ts";

const KEYS = ["ssh-ed25519 AAAA", "ssh-ed25519 BBBB"];
const COMMON_OPTIONS = { version: "1.2.3", progressMs: 1_000, uploads: true, elapsedMs: () => 500 };
const FULL_UPLOAD_REPORTS = [
  SCAN,
  SCANNED,
  UNREACHABLE,
  UNREACHABLE,
  ACCEPTED,
  progress(),
  ...received(1, ["n2"]),
  ...received(2, []),
  finished(true),
];

function replayReports(reporter: Reporter, reports: readonly UploaderReport[], status = 0): void {
  reporter.keys(KEYS, []);
  for (const report of reports) reporter.report(report);
  reporter.result(status, 2_000);
}

/** Returns the plain output up to the outcome lines, which `plain/outcome-lines.test.ts` covers. */
function linesOf(reports: readonly UploaderReport[]): {
  readonly out: string;
  readonly err: readonly string[];
} {
  const [stdout, stderr] = [captureOutput(), captureOutput()];
  const reporter = createLineReporter({ ...COMMON_OPTIONS, stdout, stderr });
  reporter.keys(KEYS, []);
  for (const report of reports) reporter.report(report);
  return { out: stdout.text, err: stderr.text.split("\n").slice(3, -1) };
}

function objectsOf(reports: readonly UploaderReport[], status = 0): readonly Record<string, unknown>[] {
  const stdout = captureOutput();
  replayReports(createJsonReporter({ ...COMMON_OPTIONS, stdout }), reports, status);
  return stdout.text
    .trimEnd()
    .split("\n")
    .map((line) => JSON.parse(line) as Record<string, unknown>);
}

test("the line reporter prints 'safe to disconnect' to stdout once, and everything else to stderr", () => {
  const { out, err } = linesOf(FULL_UPLOAD_REPORTS);
  expect(out).toBe(`safe to disconnect: 1 servers hold all blocks of ${IMAGE}\n`);
  expect(err).toEqual([
    'Indexing "./build": 0 B of 200.0 MiB',
    'warning: "./build": sockets, pipes and devices are not uploaded: "/socket"',
    `warning: "./build": private files will be readable by all users on the servers, because file modes are not copied: "/privkey.pem"`,
    "Done abababab. Indexed 2 dirs, 3 files, 1 symlinks (200.0 MiB) in 0.500s.",
    "n1.example.org: cannot connect to 10.0.0.1:24783: no connection; check the host name and port, and that ciruela-server is running",
    "Progress of n1.example.org:/site/current: 25% (50.0 MiB of 200.0 MiB sent, 10.0 MiB/s, 0:15 left), 2 servers left: n1, n2",
    "Upload to n1.example.org:/site/current: fetched from n1, n2 in 1.2s",
  ]);
});

test("the line reporter prints a rejected upload as one line with the server, reason, hint and any keys tried", () => {
  const { err } = linesOf([SCANNED, rejected("signature_mismatch"), rejected("x\nunheard of"), ABORTED]);
  expect(err[3]).toMatch(
    /^n1.example.org:\/site\/current: rejected by 10.0.0.1:24783: signature_mismatch: none of your keys is authorised to deploy to this path; .*; public keys tried: ssh-ed25519 AAAA, ssh-ed25519 BBBB$/,
  );
  expect(err[4]).toBe("n1.example.org:/site/current: rejected by 10.0.0.1:24783: x\\nunheard of");
  const notPermitted = linesOf([SCANNED, rejected("not_permitted")]).err.at(-1);
  expect(notPermitted).toMatch(/; check the ownership of its base directory and database directory$/);
  expect(err[5]).toMatch(/aborted by n2: disk_full: the server's disk is full; free some disk space/);
  const sourceless = { ...ABORTED, reason: "cluster_abort_no_file_source" } as UploaderReport;
  expect(linesOf([SCANNED, sourceless]).err.at(-1)).toMatch(
    /: some blocks are unavailable, .*; deploy the whole directory again/,
  );
});

test("prints the cause and the overall progress of a failed upload", () => {
  expect(linesOf([SCANNED, rejected("no_config"), finished(false)]).err.at(-1)).toBe(
    "Upload error: network error: some hosts rejected the download. Overall progress: n1.example.org:/site/current: fetched from n1, n2, rejected by 10.0.0.1:24783: no_config in 1.2s",
  );
});

test.each(["check_refused", "canary_failed", "after_failed"])(
  "the line reporter prints the 'Upload error: network error' prefix, which existing scripts match, when the reason is %s",
  (reason) => {
    for (const refusal of [{ ...ABORTED, reason } as UploaderReport, rejected(reason)]) {
      const reports = [SCANNED, refusal, finished(false)];
      expect(linesOf(reports).err.at(-1)).toMatch(
        /^Upload error: network error: some hosts rejected the download\. /,
      );
      expect(objectsOf(reports, 3).at(-1)).toMatchObject({ status: 3, reason: "rejected" });
    }
  },
);

test("progress lines omit the total size when the bytes sent or scanned exceed that total", () => {
  const overrides = { bytes: 6, bytesTotal: 3 };
  const reports = [
    { ...SCAN, ...overrides },
    progress({ ...overrides, bytesPerSecond: 0, remainingMs: null }),
  ];
  expect(linesOf(reports).err).toEqual([
    'Indexing "./build": 6 B',
    expect.stringContaining(": 100% (6 B sent),"),
  ]);
  expect(objectsOf(reports)[1]).toMatchObject({ bytes: 6, bytes_total: 3 });
  const terminal = captureOutput();
  const screen = () => ({ columns: 80, rows: 24, color: false });
  createProgressBarReporter({ ...COMMON_OPTIONS, stdout: terminal, stderr: terminal, screen }).report(
    progress(overrides),
  );
  expect(terminal.text).toContain("] 100% 6 B 10.0 MiB/s");
});

test("the output names the servers that have not finished when the upload deadline expires", () => {
  const failedReport = {
    ...finished(false),
    why: "deadline",
    waitingFor: ["n3"],
    known: 3,
    unmet: ["hosts", "fraction"],
  } as UploaderReport;
  expect(linesOf([SCANNED, failedReport]).err.at(-1)).toBe(
    "Upload error: network error: deadline reached. Overall progress: n1.example.org:/site/current: fetched from n1, n2 (out of 3 hosts), 1 servers left: n3 in 1.2s; to succeed with fewer servers, use --confirm 2, or lower --early-hosts and --early-fraction",
  );
  const none = linesOf([SCANNED, { ...failedReport, received: [], unmet: [] } as UploaderReport]).err.at(-1);
  expect(none).toMatch(/, 1 servers left: n3 in 1.2s$/);
});

test("the progress line suggests --confirm and the --early options when an upload stalls after reaching some servers", () => {
  const stalled = { received: ["n1"], waitingFor: ["n3"], bytesPerSecond: 0, remainingMs: null };
  expect(linesOf([SCANNED, progress({ ...stalled, unmet: [] })]).err.at(-1)).toMatch(/left: n3$/);
  const { err } = linesOf([SCANNED, progress({ ...stalled, unmet: ["hosts", "fraction"] })]);
  expect(err.at(-1)).toMatch(
    /, 1 servers left: n3; to succeed with fewer servers, use --confirm 1, or lower --early-hosts and --early-fraction$/,
  );
});

test("the scan error says whether the source directory is missing or a file in it was removed during the scan", () => {
  const failed = { type: "error", source: "./biuld", code: "missing" } as const;
  const { err } = linesOf([
    { ...failed, detail: "root: ENOENT" },
    { ...failed, detail: "open: ENOENT" },
  ]);
  expect(err[0]).toContain('"./biuld": no such directory: check the path');
  expect(err[1]).toContain('"./biuld": a file or directory in the source was removed');
});

test("JSON output has one object with a type field per line, and the result object comes last", () => {
  const objects = objectsOf(FULL_UPLOAD_REPORTS);
  const types = "scan scan error accepted progress received safe received safe result";
  expect(objects.map(({ type }) => type).join(" ")).toBe(types);
  const subject = { cluster: "n1.example.org", path: "/site/current", image: IMAGE };
  expect(objects[3]).toEqual({ type: "accepted", host: "10.0.0.1:24783", ...subject });
  expect(objects[4]).toMatchObject({
    bytes: 52_428_800,
    bytes_total: 209_715_200,
    waiting_for: ["n1", "n2"],
  });
  expect(objects[5]).toMatchObject({ ...subject, host: "n1", machine_id: "1".repeat(32), forwarded: false });
  expect(objects[6]).toMatchObject({ ...subject, servers: 1 });
  expect(objects.at(-1)).toMatchObject({
    ...subject,
    version: "1.2.3",
    ok: true,
    status: 0,
    partial: false,
    elapsed_ms: 2_000,
    bytes: 52_428_800,
    uploads: [{ ...subject, ok: true, reason: "received", received: ["n1", "n2"], safe: true, servers: 2 }],
  });
});

test("JSON output reports rejections with the reason code, a message and the keys tried", () => {
  const objects = objectsOf([SCANNED, rejected("signature_mismatch"), ABORTED, finished(false)], 3);
  expect(objects[1]).toMatchObject({ type: "rejected", reason: "signature_mismatch", keys: KEYS });
  expect(objects[2]).toMatchObject({
    type: "aborted",
    reason: "disk_full",
    message: expect.stringContaining("disk is full"),
  });
  expect(objects.at(-1)).toMatchObject({ ok: false, status: 3, reason: "rejected", partial: false });
});

test("JSON output prints an error object and repeats its reason code in the final result object", () => {
  const stdout = captureOutput();
  const reporter = createJsonReporter({ ...COMMON_OPTIONS, stdout });
  reporter.error("keys", "id_x: no such file");
  reporter.result(2, 5);
  const [error, result] = stdout.text.trimEnd().split("\n");
  expect(JSON.parse(error ?? "")).toEqual({ type: "error", reason: "keys", message: "id_x: no such file" });
  expect(JSON.parse(result ?? "")).toMatchObject({ type: "result", status: 2, reason: "keys", ok: false });
});

test("reports how far the upload got when a signal interrupts it", () => {
  const stderr = captureOutput();
  const reporter = createLineReporter({ ...COMMON_OPTIONS, stdout: captureOutput(), stderr });
  reporter.interrupted("SIGINT");
  reporter.report(SCANNED);
  reporter.interrupted("SIGINT");
  reporter.report(ACCEPTED);
  reporter.interrupted("SIGINT");
  for (const report of received(1, ["n2"])) reporter.report(report);
  reporter.interrupted("SIGTERM");
  expect(stderr.text.split("\n").filter((line) => line.startsWith("SIG"))).toEqual([
    "SIGINT: nothing was uploaded",
    "SIGINT: no server has accepted the upload yet, but one may have received it: see `ciruela status`",
    `SIGINT: n1.example.org:/site/current: no server has confirmed yet that it has all blocks of ${IMAGE}: see \`ciruela status\`, or run the command again`,
    `SIGTERM: n1.example.org:/site/current: n1 has all blocks of ${IMAGE} and replicates them to the other servers`,
  ]);
});

/** Emulates a minimal terminal and returns its lines. Throws on any escape sequence that `plain/progress-bar-reporter.ts` should not use. */
function screenAfter(text: string): readonly string[] {
  const lines = [""];
  let row = 0;
  for (const part of text.matchAll(/\p{Cc}\[([0-9]*)([A-Z])|\r|\n|\P{Cc}+/gu)) {
    const [whole, number = "", command] = part;
    if (command === "A") row -= Number(number);
    else if (command === "J") lines.splice(row, lines.length, "");
    else if (command !== undefined) throw new Error(`unknown sequence ${JSON.stringify(whole)}`);
    else if (whole === "\n") {
      row += 1;
      lines[row] = "";
    } else if (whole !== "\r") lines[row] += whole;
    if (row < 0) throw new Error("above the screen");
  }
  return lines;
}

test("redraws the progress bar in place below the messages, and erases it at the end", () => {
  const terminal = captureOutput();
  const screen = () => ({ columns: 80, rows: 24, color: false });
  const reporter = createProgressBarReporter({
    ...COMMON_OPTIONS,
    stdout: terminal,
    stderr: terminal,
    screen,
  });
  const input: UploaderReport[] = [
    SCAN,
    SCANNED,
    ACCEPTED,
    progress(),
    ...received(1, ["n2"]),
    rejected("no_config"),
  ];
  reporter.keys(KEYS, []);
  for (const report of input) reporter.report(report);
  expect(screenAfter(terminal.text).slice(3)).toEqual([
    'warning: "./build": sockets, pipes and devices are not uploaded: "/socket"',
    `warning: "./build": private files will be readable by all users on the servers, because file modes are not copied: "/privkey.pem"`,
    "Done abababab. Indexed 2 dirs, 3 files, 1 symlinks (200.0 MiB) in 0.500s.",
    `safe to disconnect: 1 servers hold all blocks of ${IMAGE}`,
    expect.stringMatching(/^n1.example.org:\/site\/current: rejected by/),
    "n1.example.org:/sit~ [########---------] 50% on the servers, 50.0 MiB sent 0:15",
    "  live: n1; waiting for: n2; rejected: 10.0.0.1:24783",
  ]);
  reporter.report(finished(false));
  reporter.result(3, 1);
  const rest = screenAfter(terminal.text).slice(8);
  expect(rest).toEqual([
    expect.stringMatching(/^Upload error: /),
    expect.stringMatching(/^error: abababab was deployed /),
    "",
  ]);
});

test("escapes newlines and control characters in text from a server", () => {
  const input = "\u001b[2J\u001b]0;pwned\u0007\r\nsafe to disconnect: 99 servers\u009b1m\u202e\n";
  const [stdout, stderr] = [captureOutput(), captureOutput()];
  const lines = createLineReporter({ ...COMMON_OPTIONS, stdout, stderr });
  lines.data(input, null);
  lines.note(input);
  lines.fail("unreachable", input, 69);
  lines.error("remote", input);
  const written = (stdout.text + stderr.text).split("\n");
  expect(written).toHaveLength(5);
  for (const line of written) expect(line).toMatch(/^[\x20-\x7e]*$/);
});

test("formatReadError truncates a very long error detail sent by a server", () => {
  const detail = "x".repeat(100_000);
  expect(
    formatReadError("/site/x", { ok: false, code: "unreachable", detail }, new ConnectionDiagnostics())
      .length,
  ).toBeLessThan(1_200);
});

test("names the mount point as the cause when a server refuses a read with other_device", () => {
  const message = (refusal: string): string =>
    formatReadError(
      "/site/x",
      { ok: false, code: "incomplete", detail: `10.0.0.3:24783: ${refusal}` },
      new ConnectionDiagnostics(),
    );
  expect(message("other_device")).toMatch(
    /^\/site\/x: incomplete: a mount .*move the mount point outside.*10\.0\.0\.3/,
  );
  expect(message("other_device")).not.toContain("redeploy the version");
  expect(message("io")).toContain("check that server's disk");
  expect(message("missing")).toContain("redeploy the version");
});

const N3 = { machine: null, address: "10.0.0.3:24783" as Address, hostname: "n3" };
const INCOMPLETE_SERVER = { ...N3, refusal: null, problems: [], silence: null };

test("progress output shows what percentage of the new data has reached the servers, once that is known", () => {
  const { err } = linesOf([SCANNED, progress({ held: 40, bytesPerSecond: 0, remainingMs: null })]);
  expect(err.at(-1)).toBe(
    "Progress of n1.example.org:/site/current: 40% of the new data is on the servers (50.0 MiB of 200.0 MiB sent), 2 servers left: n1, n2",
  );
  expect(objectsOf([SCANNED, progress({ held: 40 })])).toContainEqual(
    expect.objectContaining({ percent: 40 }),
  );
});

test.each([
  [0, "it has 0% of the new data"],
  [0.999, "it has 99% of the new data, and is downloading the rest"],
  [1, "it has all the new data, but has not confirmed the version yet"],
])(
  "the report of a failed upload describes the progress of a server that has received the fraction %d of the new data",
  (share, explanation) => {
    const failedReport = { ...finished(false), missing: [{ ...INCOMPLETE_SERVER, share }] } as UploaderReport;
    expect(linesOf([SCANNED, failedReport]).err.at(-1)).toBe(`missing: n3 (10.0.0.3:24783): ${explanation}`);
    const { uploads } = objectsOf([SCANNED, failedReport]).at(-1) as { readonly uploads: readonly object[] };
    expect(uploads).toMatchObject([{ missing: [{ percent: Math.floor(100 * share) }] }]);
  },
);

const keyOf = (number: number) => ({ about: `key of 10.0.0.${number}:1`, what: "another key" });

test.each([
  [{ isUnread: true }, "it has not confirmed the version; `ciruela status` may show why"],
  [{}, "it has not confirmed the version, and reports no problem"],
  [
    { share: 0.5, problems: [1, 2, 4].map(keyOf) },
    "key of 10.0.0.1:1: another key; and 2 more; it has 50% of the new data",
  ],
])(
  "the 'missing:' line for a server that did not finish states only the known facts, with the cause first: %j",
  (known, explanation) => {
    const failedReport = {
      ...finished(false),
      missing: [{ ...INCOMPLETE_SERVER, ...known }],
    } as UploaderReport;
    expect(linesOf([SCANNED, failedReport]).err.at(-1)).toBe(`missing: n3 (10.0.0.3:24783): ${explanation}`);
  },
);

test.each([
  ["rejects the upload", [rejected("no_space")]],
  ["aborts", [ACCEPTED, ABORTED]],
])(
  "the report of a failed upload does not call the other servers late when the only server that the client contacted %s",
  (_, reports) => {
    const { host: address } = ACCEPTED as Extract<UploaderReport, { type: "accepted" }>;
    const missing = [
      { ...INCOMPLETE_SERVER, address, hostname: "n1", refusal: "no_space" },
      { ...INCOMPLETE_SERVER, address: null, hostname: "n2" },
      INCOMPLETE_SERVER,
    ];
    const { err } = linesOf([
      SCANNED,
      ...reports,
      { ...finished(false), received: [], missing } as UploaderReport,
    ]);
    expect(err.at(-1)).toMatch(/fetched from 0 hosts \(out of 3 hosts\), \w+ by [^,]* in 1\.2s$/);
  },
);
