/**
 * Tests the concise terminal format in cases that are slow or hard to produce on real servers.
 * `test/integration/e2e/cli/terminal-output.test.ts` covers the others.
 */
import { legacyProblem } from "../../../../../support/problems.ts";
import { expect, test } from "vitest";
import {
  formatDuration,
  relativeTime,
  renderTable,
} from "../../../../../../adapters/client/report/format.ts";
import { createServerNames } from "../../../../../../adapters/client/report/server-names.ts";
import type { SurveyedServer } from "../../../../../../adapters/client/report/server-state.ts";
import { renderStatus } from "../../../../../../adapters/cli/output/terminal/status-table.ts";
import {
  createTerminalReporter,
  type TerminalReporterOptions,
} from "../../../../../../adapters/cli/output/terminal/terminal-reporter.ts";
import { shortId, displayWidthOf } from "../../../../../../adapters/client/report/text-formatting.ts";
import { formatTlsNotice } from "../../../../../../adapters/client/report/notices/tls-notices.ts";
import {
  describeReducedSteps,
  explainUnmatchedName,
} from "../../../../../../adapters/client/deployment/rollout-messages.ts";
import type { Reporter } from "../../../../../../adapters/client/report/reporter.ts";
import { EMPTY_HOOK_REPORT } from "../../../../../../kernel/core/model/hook-report.ts";
import type { Address, VPath } from "../../../../../../kernel/core/model/ids.ts";
import type { OutstandingServer, UploaderReport } from "../../../../../../kernel/boundary/upload-events.ts";
import { finalScreen } from "../../../../../support/rig/terminal-emulator.ts";
import { finished, IMAGE, captureOutput, progress, SCANNED, REPORT_SUBJECT } from "../report-fixtures.ts";
import { parseCanarySteps } from "../../../../../../adapters/cli/args/options.ts";
import { ConnectionDiagnostics } from "../../../../../../adapters/client/connection/diagnostics.ts";
import { NOW, PREVIOUS, server, holding, surveyedServer } from "./survey-fixtures.ts";

type FinishedReport = Extract<UploaderReport, { type: "finished" }>;

function missing(number: number, overrides: Partial<OutstandingServer>): OutstandingServer {
  return { ...server(number), refusal: null, problems: [], silence: null, ...overrides };
}

function finishedReport(overrides: Partial<FinishedReport>): FinishedReport {
  return {
    ...(finished(overrides.why === undefined) as FinishedReport),
    bytes: 0,
    received: [],
    known: 0,
    ...overrides,
  };
}

/** Runs a command against the concise format, and returns the screen after it has exited with `status`. */
async function screenAfter(
  status: number,
  act: (reporter: Reporter, screen: () => string) => void,
  {
    survey = [],
    ...overrides
  }: Partial<TerminalReporterOptions> & { survey?: readonly SurveyedServer[] } = {},
): Promise<string> {
  const terminal = captureOutput();
  const reporter = createTerminalReporter({
    stdout: terminal,
    stderr: terminal,
    progressMs: 250,
    screen: () => ({ columns: 80, rows: 24, color: false }),
    canRedraw: true,
    showsScan: true,
    hasSeveralClusters: false,
    now: () => NOW,
    lookUpNames: () => Promise.resolve([]),
    ...overrides,
  });
  act(reporter, () => finalScreen(terminal.text));
  for (const upload of reporter.uploads?.values() ?? []) upload.survey = survey;
  await reporter.terminal?.prepareSummary();
  reporter.result(status, 0);
  return finalScreen(terminal.text);
}

const DOWN = missing(3, {
  cause: "unreachable",
  silence: { name: "web3", since: "2026-01-01T11:58:00Z", contact: "unreachable", by: null, isGone: false },
});

test("the progress display says what the upload is waiting for, and is replaced by the outcome when the deadline expires", async () => {
  const state = { holders: [server(1), server(2)], missing: [DOWN], unmet: ["hosts" as const] };
  const survey = [
    surveyedServer(1, [holding(IMAGE, 0)]),
    surveyedServer(2, [holding(IMAGE, 0)]),
    surveyedServer(3, [], { answered: false }),
  ];
  const screen = await screenAfter(
    3,
    (reporter, current) => {
      reporter.report(progress(state));
      expect(current()).toContain(
        "  live: web1, web2; unreachable: web3\n  Waiting for web3: unreachable (last seen 2 minutes ago)\n",
      );
      reporter.report(finishedReport({ ...state, why: "deadline" }));
    },
    { survey },
  );
  expect(screen).toMatchInlineSnapshot(`
    "  web1  live
      web2  live
      web3  unreachable (last seen 2 minutes ago)
    Use --confirm 2 to succeed with 2 servers.
    Error: abababab was deployed to /site/current on 2 of 3 servers (web1 and web2), but the deployment failed: the deadline passed while web3 was unreachable. The servers keep trying, so abababab may still go live on web3.
    "
  `);
});

test.each([
  [1, true],
  [2, false],
])("calls the outcome of a change on %i of 3 servers unknown: %s", async (count, isUnknown) => {
  const survey = [1, 2, 3].map((n) =>
    n <= count ? surveyedServer(n, [holding(IMAGE, 0)]) : surveyedServer(n, [], { answered: false }),
  );
  const report = finishedReport({
    holders: [1, 2].slice(0, count).map(server),
    why: "deadline",
    outcome: { kind: "unknown" },
  });
  const screen = await screenAfter(3, (reporter) => reporter.report(report), { survey });
  expect(screen.includes("The outcome is unknown")).toBe(isUnknown);
});

test("keeps the progress display within a narrow terminal", async () => {
  const screen = (): ReturnType<TerminalReporterOptions["screen"]> => ({
    columns: 30,
    rows: 4,
    color: false,
  });
  await screenAfter(
    0,
    (reporter, current) => {
      reporter.report(progress({ holders: [server(1)], missing: [DOWN], unmet: ["hosts"] }));
      const lines = current().trimEnd().split("\n");
      expect(lines).toHaveLength(3);
      expect(Math.max(...lines.map(displayWidthOf))).toBeLessThan(30);
    },
    { screen },
  );
});

test("the terminal output names both the old and the new version as live when only some servers reject the upload", async () => {
  const survey = [surveyedServer(1, [holding(IMAGE, 0)]), surveyedServer(2, [holding(PREVIOUS, 9)])];
  const report = finishedReport({
    why: "rejected",
    holders: [server(1)],
    missing: [missing(2, { refusal: "disk_full" })],
  });
  const screen = await screenAfter(3, (reporter) => reporter.report(report), {
    survey,
  });
  expect(screen).toMatch(
    /^Rejected by web2 \(disk_full\): .+\nError: abababab was deployed to \/site\/current on 1 of 2 servers \(web1\), but the deployment failed: the server's disk is full \(disk_full from web2\)\. \/site\/current is serving abababab on web1, and cdcdcdcd on web2\. The servers keep trying, so abababab may still go live on web2\.\n$/,
  );
});

test("the terminal output escapes a rejecting hook's output, and names no live version when no server responds afterwards", async () => {
  const hooks = {
    ...EMPTY_HOOK_REPORT,
    check: "refused",
    how: "exit code 1",
    output: "\u001b[2Jbad\nDeployed ok",
  } as const;
  const screen = await screenAfter(3, (reporter) => {
    reporter.report({
      type: "aborted",
      ...REPORT_SUBJECT,
      ...server(1),
      host: "web1",
      reason: "check_refused",
      hooks,
    });
    reporter.report(finishedReport({ why: "rejected", missing: [missing(1, { refusal: "check_refused" })] }));
  });
  expect(screen).toMatchInlineSnapshot(`
    "The check hook failed on web1 (exit code 1):
        \\u001b[2Jbad
        Deployed ok
    Error: abababab was not deployed to /site/current: the check hook failed on web1 (exit code 1). Fix the cause and run the command again.
    "
  `);
});

test("the terminal output keeps scan warnings on screen, and summarises the servers of a large cluster instead of listing each", async () => {
  const holders = Array.from({ length: 20 }, (_, index) => server(index + 4));
  const screen = await screenAfter(0, (reporter) => {
    reporter.report(SCANNED);
    reporter.report(finishedReport({ holders, missing: [DOWN] }));
  });
  expect(screen).toMatchInlineSnapshot(`
    "Scanned ./build: 3 files, 200.0 MiB.
    Warning: "./build": sockets, pipes and devices are not uploaded: "/socket"
    Warning: "./build": private files will be readable by all users on the servers, because file modes are not copied: "/privkey.pem"
      web3        unreachable (last seen 2 minutes ago); it will catch up when it returns
      20 servers  live
    Deployed abababab to /site/current on 20 of 21 servers in 1.2 s (nothing new to upload).
    "
  `);
});

test("the terminal output does not promise that a server will catch up with an append that a minority has confirmed", async () => {
  const screen = await screenAfter(0, (reporter) => {
    reporter.report({ ...REPORT_SUBJECT, type: "minority", confirmed: 1, total: 5 });
    reporter.report(finishedReport({ holders: [server(1)], missing: [DOWN] }));
  });
  expect(screen).toContain("web3  unreachable (last seen 2 minutes ago)\n");
  expect(screen).toContain("on 1 of 5 servers in");
});

test("the terminal output prints a cause that several uploads share only once, and lists failed uploads last", async () => {
  const screen = await screenAfter(
    3,
    (reporter) => {
      reporter.report(finishedReport({ cluster: "eu1", why: "unreachable", accepted: [] }));
      for (const path of ["/site/a", "/site/b"] as VPath[])
        reporter.report(
          finishedReport({ cluster: "web1 web2", path, holders: [server(1), server(2)], missing: [DOWN] }),
        );
    },
    { hasSeveralClusters: true },
  );
  expect(screen).toMatchInlineSnapshot(`
    "  web3  unreachable (last seen 2 minutes ago); it will catch up when it returns
    The client tried only the hosts that you named. Other servers may be running: name several with -m, and add --confirm majority.
    Deployed abababab to web1:/site/a on 2 of 3 servers in 1.2 s (nothing new to upload).
    Deployed abababab to web1:/site/b on 2 of 3 servers in 1.2 s (nothing new to upload).
    Error: abababab was not deployed to eu1:/site/current: no server is reachable.
    Error: 1 of 3 deployments failed.
    "
  `);
});

test("the terminal output shows one error when a concurrent upload wins, and nothing for an attempt that --redo retried", async () => {
  const lost = finishedReport({
    why: "rejected",
    missing: [missing(1, { refusal: "replace_doesnt_match_index" })],
  });
  const failed = await screenAfter(75, (reporter) => {
    reporter.report(lost);
    reporter.error("superseded", `the servers now have ${PREVIOUS}`, { winner: PREVIOUS });
  });
  expect(failed).toBe("Error: the servers now have cdcdcdcd\n");
  expect(await screenAfter(0, (reporter) => reporter.report(lost))).toBe("");
});

test("after SIGINT, the terminal output says whether the servers will continue the deployment", async () => {
  const interrupt = (report: UploaderReport): Promise<string> =>
    screenAfter(130, (reporter) => {
      reporter.report(report);
      reporter.interrupted("SIGINT");
    });
  expect(await interrupt(progress())).toMatch(/^Interrupted: no server has confirmed abababab/);
  expect(await interrupt(progress({ holders: [server(1)], missing: [DOWN], waitingFor: ["web3"] }))).toMatch(
    /\nInterrupted: \/site\/current has abababab on 1 of 2 servers\. The deployment continues without this client\.\n$/,
  );
});

test("the progress display wraps a long reason for a wait", async () => {
  const problems = [legacyProblem("download /site/current", `${"no source ".repeat(20)}remedy`)];
  await screenAfter(3, (reporter, current) => {
    reporter.report(progress({ missing: [missing(1, { cause: "no_source", problems }), DOWN] }));
    expect(current()).toContain("remedy)\n  Waiting for web3");
  });
});

test("does not conclude from a forwarded receipt without hook results that no check hook ran", async () => {
  const deploy = (forwarded: boolean, bytes: number): Promise<string> =>
    screenAfter(0, (reporter) => {
      const receipt = { type: "received", ...REPORT_SUBJECT, waitingFor: [] } as const;
      const hooks = { ...EMPTY_HOOK_REPORT, check: "passed" } as const;
      reporter.report({ ...receipt, ...server(1), host: "web1", forwarded: false, hooks });
      reporter.report({ ...receipt, ...server(2), host: "web2", forwarded, hooks: null });
      reporter.report(finishedReport({ holders: [server(1), server(2)], bytes }));
    });
  expect(await deploy(true, 0)).not.toContain("Note:");
  expect(await deploy(true, 5)).toContain(
    "Note: web2 ran no check hook, ran it before a restart, or the result was not forwarded.\n",
  );
  expect(await deploy(false, 0)).toContain("Note: web2 ran no check hook, or ran it before a restart.\n");
});

test("accounts for every server when a check hook rejects a version", async () => {
  const hooks = { ...EMPTY_HOOK_REPORT, check: "refused", how: "exit code 1" } as const;
  const refusal = "check_refused";
  const survey = [1, 2, 4, 5, 6].map((number) => surveyedServer(number, [holding(PREVIOUS, 9)]));
  const screen = await screenAfter(
    3,
    (reporter) => {
      reporter.report({
        type: "aborted",
        ...REPORT_SUBJECT,
        ...server(1),
        host: "web1",
        reason: refusal,
        hooks,
      });
      // web2 is still checking, web4 sent no hook result, and the upload never discovered web5.
      const outstanding = [
        missing(1, { refusal }),
        missing(2, { cause: "check" }),
        DOWN,
        missing(4, { refusal }),
      ];
      reporter.report(finishedReport({ why: "rejected", holders: [server(6)], missing: outstanding }));
    },
    { survey },
  );
  expect(screen).toMatch(
    /^ {2}web3 {2}unreachable .*\nThe check hook failed on web1 .*\nRejected by web4 \(check_refused\).*\nweb2 and web5 had not reported a result when the client stopped waiting\.\nError: /,
  );
});

test("explains how unreachable servers affect the canary steps", () => {
  const up = [surveyedServer(1, [])];
  const down = [2, 3].map((number) => surveyedServer(number, [], { answered: false, hostname: null }));
  expect(explainUnmatchedName("web3", up, down)).toContain(
    'no reachable server is named "web3", but the name may belong to an unreachable one (unreachable: 10.0.0.2 and 10.0.0.3; reachable: web1)',
  );
  expect(explainUnmatchedName("web3", up, [])).toContain('the cluster has no server named "web3", only web1');
  expect(describeReducedSteps(up, down, parseCanarySteps("1,2,100%,all"))).toEqual([
    'warning: the canary step "2" covers 1 server instead of 2, because the client cannot reach 10.0.0.2 and 10.0.0.3',
    'warning: the canary step "100%" covers 1 server instead of 3, because the client cannot reach 10.0.0.2 and 10.0.0.3',
  ]);
  expect(describeReducedSteps(up, [], parseCanarySteps("2,all"))).toEqual([]);
});

test("reports a missing key once on a closed cluster, and that nothing was deployed", async () => {
  const host = "10.0.0.99:24783" as Address;
  const notice = { kind: "key_not_allowed", host, keys: [] } as const;
  const diagnostics = new ConnectionDiagnostics();
  diagnostics.recordNotice(host, notice);
  const { message } = formatTlsNotice(notice, null);
  const deploy = (reports: readonly UploaderReport[]): Promise<string> =>
    screenAfter(
      3,
      (reporter) => {
        reporter.keys([], []);
        reporter.error("key_not_allowed", message);
        for (const report of reports) reporter.report(report);
      },
      { diagnostics },
    );
  const { cluster } = REPORT_SUBJECT;
  expect(
    await deploy([
      { type: "unreachable", cluster, host, reason: "no connection" },
      finishedReport({ why: "unreachable", accepted: [] }),
    ]),
  ).toMatch(
    /^Warning: no private key was found, .*\nError: nothing was deployed to \/site\/current: \S+: the cluster is closed and requires a key\n$/,
  );
  expect(await deploy([])).toMatch(
    /^Warning: .*\nError: nothing was deployed: \S+: the cluster is closed and requires a key\n$/,
  );
  // A command that only reads prints no warning, so its error keeps the advice.
  expect(await screenAfter(77, (reporter) => reporter.error("key_not_allowed", message))).toBe(
    `Error: ${message}\n`,
  );
});

test("renderTable prints one labelled line per column when the table is wider than the terminal", () => {
  const render = (columns: number): readonly string[] =>
    renderTable(["PATH", "BY", "VERSION"], [["/site/current", "", "19076ed6"]], columns);
  expect(render(80)).toEqual(["PATH           VERSION", "/site/current  19076ed6"]);
  expect(render(20)).toEqual(["PATH     /site/current", "VERSION  19076ed6"]);
});

test("createServerNames adds a server's address to its name only when the name is ambiguous", () => {
  const servers = [
    server(1),
    { ...server(2), hostname: "web1" },
    { ...DOWN, hostname: null },
    { ...server(4), hostname: null },
  ];
  const names = createServerNames(servers);
  expect(servers.map((each) => names.of(each))).toEqual([
    "web1 (10.0.0.1:24783)",
    "web1 (10.0.0.2:24783)",
    "web3",
    "10.0.0.4",
  ]);
});

test("shortId uses more digits when two image IDs share a prefix", () => {
  expect(shortId(IMAGE, [IMAGE, PREVIOUS])).toBe("abababab");
  expect(shortId(IMAGE, [`ababababa${"0".repeat(55)}`])).toBe("ababababab");
});

test("formats timestamps as relative times such as '1 minute ago', and durations as readable text", () => {
  const ages = [500, 1_000, 119_000, 86_400_000, -30_000, -7_200_000];
  expect(ages.map((ms) => relativeTime(NOW - ms, NOW))).toEqual([
    "just now",
    "1 second ago",
    "1 minute ago",
    "1 day ago",
    "just now",
    "in 2 hours",
  ]);
  expect([10, 700, 9_990, 200_000].map(formatDuration)).toEqual(["0.1 s", "0.7 s", "10 s", "3 min 20 s"]);
});

test("a retired host that only the project file names is not counted, and is not expected to catch up", async () => {
  const retired = { machine: null, hostname: null, isUnlisted: true } as const;
  const advice =
    "does not respond, and is in no server's peers.txt; if it was retired, remove it from `hosts` in ciruela.yaml or from the command line";
  const screen = await screenAfter(0, (reporter) =>
    reporter.report(
      finishedReport({ holders: [server(1)], missing: [missing(2, { ...retired, cause: "unreachable" })] }),
    ),
  );
  expect(screen).toContain(`  10.0.0.2  ${advice}\n`);
  expect(screen).toContain(" on 1 of 1 server in ");
  const servers = [
    surveyedServer(1, [holding(IMAGE, 1)]),
    surveyedServer(2, [], { ...retired, answered: false }),
  ];
  const details = { mode: null, signers: new Map(), configured: new Map() };
  const lines = renderStatus({ ...details, servers, path: null, nowMs: NOW }, 80);
  expect([lines[0], lines.at(-1)]).toEqual(["Cluster: 1 of 1 server reachable", `10.0.0.2: it ${advice}.`]);
});
