/** Tests the layout of the progress bars that the client draws for scans and uploads. */
import * as fc from "fast-check";
import { expect, test } from "vitest";
import {
  createOutputState,
  applyReport,
  type UploadStatus,
} from "../../../../../../adapters/client/report/upload-state.ts";
import { drawScan, drawUploads } from "../../../../../../adapters/cli/output/plain/progress-view.ts";
import { drawProgress } from "../../../../../../adapters/cli/output/terminal/progress.ts";
import { displayWidthOf } from "../../../../../../adapters/client/report/text-formatting.ts";
import {
  ABORTED,
  ACCEPTED,
  finished,
  progress,
  received,
  rejected,
  SCAN,
  SCANNED,
} from "../report-fixtures.ts";
import type { UploaderReport } from "../../../../../../kernel/boundary/upload-events.ts";

const PLAIN_SCREEN = { columns: 80, rows: 24, color: false };

function uploadsOf(...reports: readonly UploaderReport[]): readonly UploadStatus[] {
  const facts = createOutputState();
  for (const report of reports) applyReport(facts, report);
  return [...facts.uploads.values()];
}

test("the progress view draws each upload as a bar with its transfer statistics, followed by a line of server states", () => {
  const reports = [progress(), ...received(1, ["n2", "n3"]), rejected("no_config")];
  expect(drawUploads(uploadsOf(progress()), PLAIN_SCREEN)[0]).toBe(
    "n1.example.org:/s~ [####------------] 25% 50.0 MiB of 200.0 MiB 10.0 MiB/s 0:15",
  );
  expect(drawUploads(uploadsOf(...reports), PLAIN_SCREEN)).toEqual([
    expect.stringMatching(/ \[#+-+\] 33% on the servers, 50.0 MiB sent 0:15$/),
    "  live: n1; waiting for: n2, n3; rejected: 10.0.0.1:24783",
  ]);
});

test("shows the bytes sent and their rate after compression, as the summary does", () => {
  const [bar] = drawUploads(uploadsOf(progress({ held: 25, sentBytes: 5 * 2 ** 20 })), PLAIN_SCREEN);
  expect(bar).toMatch(/ 25% on the servers, 5.0 MiB sent 1.0 MiB\/s 0:15$/);
});

test("draws a full bar when the servers have the version before the first progress report", () => {
  const uploads = uploadsOf(SCANNED, ACCEPTED, ...received(1, []));
  expect(drawUploads(uploads, PLAIN_SCREEN)[0]).toMatch(/ \[#+\] 100% on the servers, 0 B sent$/);
});

test("draws an empty bar for an accepted upload that has sent nothing yet", () => {
  expect(drawUploads(uploadsOf(SCANNED, ACCEPTED), PLAIN_SCREEN)[0]).toMatch(
    / \[-+\] 0% on the servers, 0 B sent$/,
  );
});

test("names the first step of retain", () => {
  const report = progress({ waitingFor: [] });
  expect(drawUploads(uploadsOf(report), PLAIN_SCREEN)[1]).toBe("  connecting");
  const state = createOutputState();
  state.interimPaths.add(report.path);
  expect(drawUploads([applyReport(state, report)], PLAIN_SCREEN)[1]).toBe("  first step of retain");
  expect(drawUploads([applyReport(state, progress())], PLAIN_SCREEN)[1]).toBe(
    "  first step of retain; waiting for: n1, n2",
  );
});

test("does not list a server as live if its confirmation is outstanding or its hook has failed", () => {
  const holders = [1, 2].map((n) => ({ machine: String(n).repeat(32), address: null, hostname: `n${n}` }));
  const unconfirmed = [{ ...holders[1], cause: "unconfirmed" }];
  const uploads = uploadsOf(progress({ waitingFor: [], holders, unconfirmed }));
  expect(drawUploads(uploads, PLAIN_SCREEN)[1]).toBe("  live: n1; not confirmed: n2");
  uploads[0].hooks.set(holders[0].machine, { after: "failed" });
  expect(drawUploads(uploads, PLAIN_SCREEN)[1]).toBe("  hook failed: n1; not confirmed: n2");
});

test.each([
  ["after_failed", false],
  ["check_rejected", false],
  ["hook_results_unreadable", true],
])("gives the problem %s as the reason for a wait: %s", (code, isReason) => {
  const problems = [{ about: "hooks of /site/current", what: "the cause", code, fields: {} }];
  const server = { machine: null, address: null, hostname: "n1", refusal: null, silence: null, problems };
  const lines = drawProgress([], uploadsOf(progress({ missing: [server] })), PLAIN_SCREEN, 0);
  expect(lines.join(" ").includes("hooks of")).toBe(isReason);
});

test("the progress view lists a server that aborted the download, and omits an upload that has finished", () => {
  const reports = [progress({ waitingFor: ["n1"] }), ABORTED];
  expect(drawUploads(uploadsOf(...reports), PLAIN_SCREEN)[1]).toBe("  waiting for: n1; aborted: n2");
  expect(drawUploads(uploadsOf(progress(), finished(true)), PLAIN_SCREEN)).toEqual([]);
});

test("the progress view prints 'and N more' when the server names do not fit on the line", () => {
  const waitingFor = Array.from({ length: 100 }, (_, at) => `server-${at}`);
  expect(drawUploads(uploadsOf(progress({ waitingFor })), { ...PLAIN_SCREEN, columns: 50 })[1]).toBe(
    "  waiting for: server-0, server-1 and 98 more",
  );
});

test("the progress view prints 'and N more uploads' when the uploads do not fit on the screen", () => {
  const many = Array.from(
    { length: 20 },
    (_, at) => ({ ...progress(), cluster: `n${at}` }) as UploaderReport,
  );
  const lines = drawUploads(uploadsOf(...many), { ...PLAIN_SCREEN, rows: 10 });
  expect(lines).toHaveLength(9);
  expect(lines.at(-1)).toBe("and 16 more uploads");
});

test("the progress view emits colour codes only when colour is enabled", () => {
  const uploads = uploadsOf(progress());
  expect(drawUploads(uploads, PLAIN_SCREEN).join("")).not.toContain("\u001b");
  expect(drawUploads(uploads, { ...PLAIN_SCREEN, color: true }).join("")).toContain("\u001b[32m");
});

test("keeps every line narrower than the terminal for any names, numbers and width", async () => {
  const name = fc.string({ unit: "grapheme", maxLength: 60 });
  const bytes = fc.nat({ max: 2 ** 50 });
  await fc.assert(
    fc.property(
      fc.array(name),
      bytes,
      bytes,
      fc.integer({ min: 2, max: 200 }),
      (names, one, two, columns) => {
        const screen = { columns, rows: 24, color: false };
        const facts = { waitingFor: names, bytes: one, bytesTotal: two, bytesPerSecond: one };
        const scan = drawScan({ ...SCAN, source: names.join("/") }, screen);
        for (const line of [scan, ...drawUploads(uploadsOf(progress(facts)), screen)])
          expect(displayWidthOf(line)).toBeLessThan(columns);
      },
    ),
  );
});
