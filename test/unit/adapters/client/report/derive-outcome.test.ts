/** Tests that the outcome of a failed upload follows the final state of the servers, and is the same in every format. */
import { expect, test } from "vitest";
import { createJsonReporter } from "../../../../../adapters/cli/output/json-reporter.ts";
import { createLineReporter } from "../../../../../adapters/cli/output/plain/line-reporter.ts";
import type { SurveyedServer } from "../../../../../adapters/client/report/server-state.ts";
import { createTerminalReporter } from "../../../../../adapters/cli/output/terminal/terminal-reporter.ts";
import type { UploaderReport } from "../../../../../kernel/boundary/upload-events.ts";
import { rollbackTimestampOf } from "../../../../../kernel/reconciliation/version-role.ts";
import { ACCEPTED, captureOutput, finished, IMAGE } from "../../cli/output/report-fixtures.ts";

const SIGNED_MS = 1_000_000;
const OLD = { image: "cd".repeat(32), timestamp: 1_000 };
const OURS = { image: IMAGE, timestamp: SIGNED_MS };
const RESTORED = { ...OLD, timestamp: rollbackTimestampOf({ timestamp: SIGNED_MS }) };
const NEWER = { image: "ef".repeat(32), timestamp: 2 * SIGNED_MS };
const ROLLOUT = { timestamp: SIGNED_MS, canary: { steps: [["m1"]], retreat: RESTORED } };
const DOWN = { answered: false };

function server(number: number, refusal: string | null = null) {
  const address = `10.0.0.${number}:24783`;
  return { machine: `m${number}`, address, hostname: `web${number}`, refusal, problems: [], silence: null };
}

/** @param held the version that the server serves, followed by the one that it downloads */
function surveyed(number: number, held: readonly (typeof OLD)[], more: object = {}): SurveyedServer {
  const holdings = held.map(({ image, timestamp }, at) => ({
    image,
    since: new Date(timestamp).toISOString(),
    state: at === 0 ? "complete" : "downloading",
  }));
  const defaults = { answered: true, versions: null, refused: null, denial: null };
  return {
    ...server(number),
    addresses: [server(number).address],
    holdings,
    ...defaults,
    ...more,
  } as unknown as SurveyedServer;
}

const REPORTER_OPTIONS = {
  version: "1",
  progressMs: 1,
  uploads: true,
  elapsedMs: () => 1,
  now: () => 1,
  screen: () => ({ columns: 80, rows: 24, color: false }),
  canRedraw: false,
  showsScan: false,
  hasSeveralClusters: false,
  lookUpNames: () => Promise.resolve([]),
};
const CHECK_HISTORY = " Check `ciruela history` before you run the command again.";

test.each([
  {
    name: "a read-only disk, on which the server keeps trying",
    report: { missing: [server(1, "read_only")] },
    survey: [surveyed(1, [OLD, OURS])],
    state: "pending",
    line: "no server has confirmed abababab for /site/current: the server's file system is read-only (read_only from web1). /site/current is still serving cdcdcdcd. The servers keep trying, so abababab may still go live on web1.",
  },
  {
    name: "a canary that has reverted while its peer is down",
    report: { why: "deadline", offer: ROLLOUT, holders: [server(1)] },
    survey: [surveyed(1, [RESTORED], { versions: [{ ...OURS, afterFailed: true }] }), surveyed(2, [], DOWN)],
    state: "cancelled",
    line: "the rollout of abababab to /site/current was cancelled: the after hook failed on web1 (see the server's log). /site/current is still serving cdcdcdcd on 1 of 2 servers.",
    remedy: " Fix the cause and run the command again.",
  },
  {
    name: "a canary's disk error that did not reach the client",
    report: { offer: ROLLOUT, missing: [server(2, "superseded_by_newer")] },
    survey: [
      surveyed(1, [OLD], { problems: [{ about: "directory /site", what: "read-only" }] }),
      surveyed(2, [RESTORED]),
    ],
    state: "cancelled",
    line: "the rollout of abababab to /site/current was cancelled: web1 reports directory /site: read-only. /site/current is still serving cdcdcdcd.",
  },
  {
    name: "a hook that fails in the last step of a rollout",
    report: { why: "hook", offer: ROLLOUT, holders: [server(1), server(2)] },
    survey: [surveyed(1, [OURS]), surveyed(2, [OURS], { versions: [{ ...OURS, afterFailed: true }] })],
    state: "partial",
    line: "abababab was deployed to /site/current on 2 of 2 servers (web1 and web2), but the deployment failed: the after hook failed on web2 (see the server's log).",
    remedy: " Fix the cause and run the command again.",
  },
  {
    name: "a source that cannot supply a block",
    report: { why: "source" },
    survey: [surveyed(1, [OLD])],
    state: "not_deployed",
    line: "abababab was not deployed to /site/current: the source changed during the upload, or one of its files is damaged or unreadable. /site/current is still serving cdcdcdcd.",
  },
  {
    name: "a new build that needs a file of a damaged version",
    report: { missing: [server(1, "cluster_abort_no_file_source")] },
    survey: [surveyed(1, [OLD])],
    state: "not_deployed",
    line: "abababab was not deployed to /site/current: some blocks are unavailable, because the client exited, a source file changed, or a rollback, a patch or `retain` relies on a damaged copy (cluster_abort_no_file_source from web1). /site/current is at cdcdcdcd, whose files may be damaged or missing.",
  },
  {
    name: "an unchanged build whose retained file is damaged everywhere",
    report: { missing: [server(1, "cluster_abort_no_file_source")] },
    survey: [surveyed(1, [OURS])],
    state: "partial",
    line: "abababab was already live at /site/current on 1 of 1 server (web1), but its damaged files could not be repaired: some blocks are unavailable, because the client exited, a source file changed, or a rollback, a patch or `retain` relies on a damaged copy (cluster_abort_no_file_source from web1).",
  },
  {
    name: "a stop or rollback that only an unreachable server has missed",
    report: {
      why: "deadline",
      isSignedAgain: true,
      holders: [server(1)],
      missing: [{ ...server(2), cause: "unreachable" }],
    },
    survey: [surveyed(1, [OURS]), surveyed(2, [], DOWN)],
    state: "partial",
    line: "abababab was deployed to /site/current on 1 of 2 servers (web1), so the command took effect on every reachable server, but it is incomplete: the deadline passed while web2 was unreachable. The servers keep trying, so abababab may still go live on web2.",
  },
  {
    name: "a path that was deleted during the after hook",
    report: { missing: [server(1, "path_deleted")] },
    survey: [surveyed(1, [])],
    state: "cancelled",
    line: "the deployment of abababab to /site/current was cancelled: the path was deleted after this version was signed (path_deleted from web1). /site/current has no live version.",
  },
  {
    name: "a failure over a version with missing files",
    report: { missing: [server(1, "path_expired")] },
    survey: [surveyed(1, [], { missing: OLD })],
    state: "cancelled",
    line: "the deployment of abababab to /site/current was cancelled: this version has expired, or a later one has (path_expired from web1). /site/current is serving a version with missing files.",
  },
  {
    name: "a version that expired after the entry point had confirmed it",
    abort: { ...server(1), host: "web1", reason: "path_expired", hooks: null },
    report: { holders: [server(1)], missing: [server(2)] },
    survey: [surveyed(1, []), surveyed(2, [])],
    state: "cancelled",
    line: "the deployment of abababab to /site/current was cancelled: this version has expired, or a later one has (path_expired from web1). /site/current has no live version.",
  },
  {
    name: "a rollout that another one has overtaken",
    report: { offer: ROLLOUT, holders: [server(1)] },
    survey: [surveyed(1, [NEWER]), surveyed(2, [OLD, NEWER])],
    state: "superseded",
    line: "abababab was superseded at /site/current: the servers accepted a newer version. /site/current is serving efefefef on web1, and cdcdcdcd on web2. efefefef is being deployed.",
    remedy: CHECK_HISTORY,
  },
  {
    name: "a superseded image that another command deploys again",
    report: { missing: [server(1, "superseded_by_newer")] },
    survey: [surveyed(1, [OLD, { ...NEWER, image: IMAGE }])],
    state: "pending",
    line: "no server has confirmed abababab for /site/current: a newer version was deployed to this path during your upload (superseded_by_newer from web1). /site/current is still serving cdcdcdcd. The servers keep trying, so abababab may still go live on web1.",
  },
  {
    name: "an image whose earlier rollout failed",
    report: { why: "deadline", offer: ROLLOUT, missing: [server(1)] },
    survey: [surveyed(1, [OLD, OURS], { versions: [{ ...OURS, timestamp: 5, afterFailed: true }] })],
    state: "pending",
    line: "no server has confirmed abababab for /site/current: the deadline passed while web1 had not confirmed it. /site/current is still serving cdcdcdcd. The servers keep trying, so abababab may still go live on web1.",
  },
  {
    name: "a version that the only running server has refused",
    report: { missing: [server(1, "check_refused"), server(2)] },
    survey: [surveyed(1, [OLD], { refused: OURS }), surveyed(2, [], DOWN)],
    state: "not_deployed",
    line: "abababab was not deployed to /site/current: the check hook failed on web1 (see the server's log). /site/current is still serving cdcdcdcd on 1 of 2 servers.",
    remedy: " Fix the cause and run the command again.",
  },
])("every format states the outcome of $name", ({ abort, report, survey, state, line, remedy = "" }) => {
  const [plain, concise, json] = [createLineReporter, createTerminalReporter, createJsonReporter].map(
    (create) => {
      const output = captureOutput();
      const reporter = create({
        stdout: output,
        stderr: output,
        ...REPORTER_OPTIONS,
      });
      reporter.report(ACCEPTED);
      if (abort) reporter.report({ ...ACCEPTED, ...abort, type: "aborted" } as unknown as UploaderReport);
      reporter.report({
        ...finished(false),
        why: "rejected",
        received: [],
        known: 0,
        offer: OURS,
        ...report,
      } as unknown as UploaderReport);
      for (const upload of reporter.uploads?.values() ?? []) upload.survey = survey;
      reporter.result(3, 1);
      return output.text.trimEnd().split("\n").at(-1);
    },
  );
  expect([plain, concise]).toEqual([`error: ${line}`, `Error: ${line}${remedy}`]);
  expect(JSON.parse(json ?? "")).toMatchObject({
    uploads: [{ state, summary: line, may_go_live: line.includes("may still go live") }],
  });
});

function createReporter(create: typeof createLineReporter | typeof createTerminalReporter) {
  const output = captureOutput();
  const reporter = create({ ...REPORTER_OPTIONS, stdout: output, stderr: output });
  const fail = (report: object, survey: readonly SurveyedServer[]): string => {
    reporter.report(ACCEPTED);
    const failure = { ...finished(false), why: "rejected", received: [], known: 0, offer: OURS, ...report };
    reporter.report(failure as unknown as UploaderReport);
    for (const upload of reporter.uploads?.values() ?? []) upload.survey = survey;
    reporter.result(3, 1);
    return output.text;
  };
  return { reporter, output, fail };
}

test("a stopped job prints one error in a terminal, and suggests no canary", () => {
  const report = { outcome: { kind: "unknown" }, missing: [server(1, "superseded_by_newer")] };
  expect(createReporter(createTerminalReporter).fail(report, [surveyed(1, [RESTORED])])).toBe(
    `Error: the rollout of abababab to /site/current was cancelled: another command stopped it or rolled it back. /site/current is still serving cdcdcdcd.${CHECK_HISTORY}\n`,
  );
});

test("a terminal names a failed hook once, if only some servers have sent its result", () => {
  const { reporter, fail } = createReporter(createTerminalReporter);
  const hooks = { check: "refused", after: null, how: "exit code 1", output: "" };
  reporter.report({ ...ACCEPTED, type: "hooks", machine: "m1", hooks } as unknown as UploaderReport);
  const survey = [1, 2].map((number) => surveyed(number, [OLD], { refused: OURS }));
  expect(fail({ missing: [server(1, "check_refused"), server(2)] }, survey)).toContain(
    "Error: abababab was not deployed to /site/current: the check hook failed on web1 and web2 (exit code 1 on web1). /site",
  );
});

test("plain output keeps one phrase for a reported hook failure, and one for a surveyed one", () => {
  const { reporter, fail } = createReporter(createLineReporter);
  const hooks = { check: "refused", after: null, how: "exit code 1", output: "" };
  reporter.report({ ...ACCEPTED, type: "hooks", machine: "m1", hooks });
  const survey = [1, 2].map((number) => surveyed(number, [OLD], { refused: OURS }));
  expect(fail({ missing: [server(1, "check_refused"), server(2)] }, survey)).toContain(
    "the check hook failed on web1 (exit code 1); the check hook failed on web2 (see the server's log)",
  );
});

test("a terminal replaces abbreviated image IDs with those of their builds, and keeps complete IDs and file names", () => {
  const { reporter, output } = createReporter(createTerminalReporter);
  reporter.terminal?.builds.set(IMAGE, OLD.image as typeof IMAGE);
  reporter.note(
    `abababab is live. Use --old-image ${IMAGE} for app-abababab.js or abababab.js, not abababab.`,
  );
  expect(output.text).toBe(
    `cdcdcdcd is live. Use --old-image ${IMAGE} for app-abababab.js or abababab.js, not cdcdcdcd.\n`,
  );
});

test.each([
  [0, "Rolled back /site/current to cdcdcdcd.\n"],
  [3, ""],
])("plain output ends with the conclusion of a rollback only if it succeeds (status %i)", (status, text) => {
  const { reporter, output } = createReporter(createLineReporter);
  reporter.concludePlain?.("Rolled back /site/current to cdcdcdcd.");
  reporter.result(status, 1);
  expect(output.text).toBe(text);
});
