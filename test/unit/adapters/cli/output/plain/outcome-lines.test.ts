/** Tests that plain output prints each cause once, and ends with the outcome and its true cause. */
import { expect, test } from "vitest";
import { formatTlsNotice } from "../../../../../../adapters/client/report/notices/tls-notices.ts";
import { createLineReporter } from "../../../../../../adapters/cli/output/plain/line-reporter.ts";
import type { Reporter } from "../../../../../../adapters/client/report/reporter.ts";
import type { OutstandingServer, UploaderReport } from "../../../../../../kernel/boundary/upload-events.ts";
import { EMPTY_HOOK_REPORT } from "../../../../../../kernel/core/model/hook-report.ts";
import type { Address, MachineId, VPath } from "../../../../../../kernel/core/model/ids.ts";
import {
  ACCEPTED,
  captureOutput,
  finished,
  REPORT_SUBJECT,
  rejected,
  UNREACHABLE,
} from "../report-fixtures.ts";
import { ConnectionDiagnostics } from "../../../../../../adapters/client/connection/diagnostics.ts";

type FinishedReport = Extract<UploaderReport, { type: "finished" }>;

function server(number: number) {
  const machine = String(number).padStart(32, "0") as MachineId;
  return { machine, address: `10.0.0.${number}:24783` as Address, hostname: `web${number}` };
}

function missing(number: number, overrides: Partial<OutstandingServer> = {}): OutstandingServer {
  return { ...server(number), refusal: null, problems: [], silence: null, ...overrides };
}

function ended(why: FinishedReport["why"], overrides: Partial<FinishedReport> = {}): FinishedReport {
  return { ...(finished(why === "received") as FinishedReport), why, received: [], known: 3, ...overrides };
}

function stderrOf(
  status: number,
  reports: readonly UploaderReport[],
  act: (reporter: Reporter, diagnostics: ConnectionDiagnostics) => void = () => {},
): readonly string[] {
  const [stdout, stderr] = [captureOutput(), captureOutput()];
  const diagnostics = new ConnectionDiagnostics();
  const reporter = createLineReporter({
    diagnostics,
    version: "1",
    progressMs: 1,
    uploads: true,
    elapsedMs: () => 1,
    stdout,
    stderr,
  });
  reporter.keys(["ssh-ed25519 AAAA"], []);
  act(reporter, diagnostics);
  for (const report of reports) reporter.report(report);
  reporter.result(status, 1);
  return stderr.text.split("\n").slice(2, -1);
}

const ALL = [1, 2, 3].map(server);
const FAILED_AFTER = { ...EMPTY_HOOK_REPORT, after: "failed", how: "exit code 3", output: "sick" } as const;
const RECEIPT = { type: "received", ...REPORT_SUBJECT, forwarded: false, waitingFor: [] } as const;
const UNHEALTHY = { ...RECEIPT, ...server(1), host: "web1", hooks: FAILED_AFTER };

test.each<readonly [string, number, readonly UploaderReport[], string]>([
  [
    "success",
    0,
    [ended("received", { holders: ALL })],
    "Deployed abababab to /site/current on 3 of 3 servers.",
  ],
  [
    "a skipped upload",
    0,
    [ended("received")],
    "Skipped abababab: /site/current already has another version.",
  ],
  [
    "an unauthorised key",
    3,
    [
      rejected("signature_mismatch"),
      ended("rejected", { missing: [missing(1, { refusal: "signature_mismatch" })] }),
    ],
    "error: abababab was not deployed to /site/current: none of your keys is authorised to deploy to this path (signature_mismatch from web1).",
  ],
  [
    "an outage",
    3,
    [UNREACHABLE, ended("unreachable")],
    "error: abababab was not deployed to /site/current: no server is reachable.",
  ],
  [
    "a lost connection",
    3,
    [ACCEPTED, ended("unreachable")],
    "error: no server has confirmed abababab for /site/current: the connection to the servers was lost. abababab may still go live.",
  ],
  [
    "a server that is down",
    3,
    [ended("deadline", { holders: ALL.slice(0, 2), missing: [missing(3, { cause: "unreachable" })] })],
    "error: abababab was deployed to /site/current on 2 of 3 servers (web1 and web2), but the deployment failed: the deadline passed while web3 was unreachable. The servers keep trying, so abababab may still go live on web3.",
  ],
  [
    "a failed canary",
    3,
    [
      UNHEALTHY,
      ended("rejected", { holders: [server(1)], missing: [missing(2, { refusal: "canary_failed" })] }),
    ],
    "error: the rollout of abababab to /site/current was cancelled: the after hook failed on web1 (exit code 3).",
  ],
  [
    "one failure among several uploads",
    3,
    [ended("unreachable"), ended("received", { path: "/site/other" as VPath, holders: ALL })],
    "error: abababab was not deployed to /site/current: no server is reachable. 1 of 2 deployments failed.",
  ],
])("the last line states the outcome of %s", (_, status, reports, line) => {
  expect(stderrOf(status, reports).at(-1)).toBe(line);
});

test("prints a hook's rejection once, however many servers report it", () => {
  const hooks = { ...EMPTY_HOOK_REPORT, check: "refused", how: "exit code 1", output: "no index" } as const;
  const reason = "check_refused";
  const aborts = ALL.map(
    (each) => ({ type: "aborted", ...REPORT_SUBJECT, ...each, host: each.hostname, reason, hooks }) as const,
  );
  const problems = [{ about: "download /site/current", what: "no index" }];
  const rejecting = [1, 2, 3].map((each) => missing(each, { refusal: reason, problems }));
  expect(stderrOf(3, [...aborts, ended("rejected", { missing: rejecting })])).toEqual([
    expect.stringContaining(": aborted by web1 (10.0.0.1:24783): check_refused: "),
    "n1.example.org:/site/current: `check` on web1 (10.0.0.1:24783): exit code 1",
    "    no index",
    expect.stringMatching(/^Upload error: network error: .*, aborted by web3: check_refused in /),
    "error: abababab was not deployed to /site/current: the check hook failed on web1, web2 and web3 (exit code 1).",
  ]);
});

test("adds no outcome line after the error about a conflict, or after a signal", () => {
  const conflict = stderrOf(3, [ended("rejected")], (reporter) => reporter.error("superseded", "lost"));
  const signal = stderrOf(143, [ended("received")], (reporter) => reporter.interrupted("SIGTERM"));
  expect([conflict.at(-1), signal.at(-1)]).toEqual([
    expect.stringMatching(/^Upload error: /),
    expect.stringMatching(/^Upload to /),
  ]);
});

test("prints a closed cluster's rejection of the key once, and does not call it an outage", () => {
  const hosts = ["10.9.0.1:24783", "10.9.0.2:24783"];
  const refuse = (reporter: Reporter, diagnostics: ConnectionDiagnostics): void => {
    for (const host of hosts) {
      const notice = { kind: "key_not_allowed", host, keys: [] } as const;
      diagnostics.recordNotice(host, notice);
      reporter.error(notice.kind, formatTlsNotice(notice, null).message);
    }
  };
  const failures = hosts.map((host) => ({ ...UNREACHABLE, host }) as UploaderReport);
  expect(stderrOf(3, [...failures, ended("unreachable")], refuse)).toEqual([
    expect.stringMatching(/^error: 10\.9\.0\.1:24783: the cluster is closed /),
    expect.stringMatching(/^Upload error: network error: no host can be reached/),
    "error: abababab was not deployed to /site/current: the server is running, but accepts none of your keys.",
  ]);
  // `patch` and `rollback` fail before they start an upload.
  const failEarly = (reason: "unreachable" | "remote" | "no_such_entry", message: string) =>
    stderrOf(3, [], (reporter, diagnostics) => {
      refuse(reporter, diagnostics);
      reporter.error(reason, message);
    }).slice(1);
  expect(
    failEarly(
      "unreachable",
      "no server responded: a server is running, but accepts none of your keys: see the earlier error",
    ),
  ).toEqual(["error: nothing was deployed: a server is running, but accepts none of your keys"]);
  expect(failEarly("remote", '/site/a "/f": may_not_read: the cluster is closed')).toEqual([
    "error: nothing was deployed: a server is running, but accepts none of your keys",
  ]);
  expect(failEarly("no_such_entry", "no such file")).toEqual(["error: no such file"]);
});

test.each(["unreachable", "deadline"] as const)(
  "the last line names a failed proxy if the upload ends as %s",
  (why) => {
    const lines = stderrOf(3, [UNREACHABLE, ended(why)], (_, diagnostics) =>
      diagnostics.recordTunnelAttempt(server(1).address, "the proxy rejected the password"),
    );
    expect(lines.at(-1)).toMatch(/^error: abababab was not deployed .*: the proxy rejected the password\.$/);
  },
);
