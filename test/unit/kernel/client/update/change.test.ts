/** Tests which base a change reads, when it counts as made, and when it is redone or merged. */
import { expect, test } from "vitest";
import { applyChange } from "../../../../../kernel/client/update/change.ts";
import { commitMountChanges } from "../../../../../kernel/client/update/mount-commit.ts";
import { readBaseVersion, readNextBase } from "../../../../../kernel/client/update/read-base.ts";
import { replaceVersion } from "../../../../../kernel/client/update/replace.ts";
import { runTask } from "../../../../../kernel/client/update/routine.ts";
import { BASE, IMAGE, PATH, RIVAL, times } from "../upload/transfer-fixture.ts";
import {
  constant,
  EARLIER,
  failedRead,
  indexOf,
  readOf,
  runScripted,
  serving,
  uploadOf,
} from "./scripted-routine.ts";

const SETTINGS = { path: PATH, entryPoints: ["n1"], deadlineMs: 5_000, redo: 1, oldImage: null };
const [CURRENT, STALE] = [readOf(), readOf(undefined, { newest: { address: "n2" } })];
const arriving = (hasSource) => readOf(undefined, { arriving: { image: RIVAL, hasSource } });
const CONFLICT = { type: "rejected", host: "n2", reason: "replace_doesnt_match_index" };
const MADE = uploadOf({ ok: true, outcome: { kind: "made", replacedBy: null } });
const LOST = uploadOf({ outcome: { kind: "superseded", by: RIVAL } }, CONFLICT);
const INCLUDED = uploadOf({ outcome: { kind: "made", replacedBy: RIVAL } });
const describeOutcome = ({ kind, isIn, isAbsent }) =>
  kind + (isIn ? " included" : "") + (isAbsent ? " absent" : "");

test.each([
  ["n1@0 n1@100", [STALE, CURRENT], ["n1"]],
  ["n1@0 n1@100 n2@100", [STALE, STALE, failedRead("deadline")], undefined],
  ["n1@0 n1@100 n2@100 n1@100 n1@437.5", [STALE, STALE, failedRead("unreachable"), STALE, CURRENT], ["n1"]],
  [`n1@0 n1@100${" n2@100".repeat(7)}`, [STALE], ["n2", "n1"]],
  ["n1@0", [arriving(false)], ["n1"]],
  ["n1@0 n1@100 n1@250", [arriving(true)], ["n1"]],
])("follows a newer version with the reads %s", (expected, read, entryPoints) => {
  const { result, requests, notices } = runScripted(readBaseVersion(SETTINGS, { waitMs: 250 }), { read });
  expect(
    requests("read")
      .map((each) => `${each.entryPoints}@${each.at}`)
      .join(" "),
  ).toBe(expected);
  expect([result.entryPoints, notices]).toEqual([entryPoints, []]);
});

test("reports a long wait for a download once", () => {
  expect(runScripted(readBaseVersion(SETTINGS), { read: [arriving(true)] }).notices).toEqual([
    "awaiting_version",
  ]);
});

test.each([
  [2_800, CURRENT],
  [0, arriving(false)],
  [0, readOf(indexOf(RIVAL))],
  [0, readOf(undefined, { timestamp: 1 })],
])("a redo waits only while it reads the superseded version (%#)", (ms, read) => {
  expect(runScripted(readNextBase(SETTINGS, CURRENT), { read: [read] }).elapsedMs).toBe(ms);
});

test.each([
  ["made", 2, [LOST, MADE], {}],
  ["superseded", 2, [LOST], {}],
  ["redo", 1, [LOST], { redoMs: 0 }],
  ["made", 2, [LOST, MADE], { redo: 0, agrees: true }],
  ["superseded", 1, [LOST], { redo: 0, agrees: false }],
  ["made", 2, [INCLUDED, MADE], {}],
  ["failed", 2, [INCLUDED, LOST], {}],
  ["failed", 1, [INCLUDED], { redoMs: 0 }],
  ["failed", 1, [INCLUDED], { oldImage: BASE }],
  ["failed", 1, [LOST], { hasOtherClusters: true }],
  ["failed absent", 1, [uploadOf({ outcome: { kind: "not_made" } })], {}],
  ["failed", 1, [uploadOf({ outcome: { kind: "made", replacedBy: null } })], {}],
  ["failed absent", 1, [LOST], { read: [arriving(true)] }],
  [
    "made",
    2,
    [LOST, MADE],
    { read: [CURRENT, ({ entryPoints }) => (entryPoints[0] === "n2" ? CURRENT : failedRead("unreachable"))] },
  ],
  ["unreadable", 1, [LOST], { read: [CURRENT, failedRead("unreachable")] }],
  ["unreadable", 1, [LOST], { read: [CURRENT, failedRead("deadline"), CURRENT] }],
  ["unreadable", 0, [], { read: [failedRead("unreachable"), CURRENT] }],
])(
  "a change ends as '%s' after %i uploads (%#)",
  (expected, count, upload, { agrees, read = [CURRENT], ...settings }) => {
    const strategy = {
      prepare: () => constant({ kind: "ready", source: {} }),
      beforeRedo() {},
      ...(agrees !== undefined && { confirmRedo: () => constant(agrees) }),
    };
    const { result, requests } = runScripted(applyChange({ ...SETTINGS, ...settings }, strategy), {
      read,
      upload,
    });
    expect([describeOutcome(result.result?.outcome ?? result), requests("upload").length]).toEqual([
      expected,
      count,
    ]);
  },
);

const [MINORITY, OK] = [[IMAGE, BASE, BASE], { ok: true }];
test.each([
  ["made", 0, MINORITY, { ...OK, status: { peers: { listed: 1 } } }],
  ["made", 0, MINORITY, { ...OK, status: {} }],
  ["made", 0, MINORITY, { ...OK, mustConfirm: true }],
  ["made", 0, MINORITY, { ...OK, reason: "no_majority" }],
  ["failed", 5, MINORITY, { ...OK, status: { peers: { listed: 2 } }, notices: ["awaiting_majority"] }],
  ["made", 1, [BASE, IMAGE, BASE], OK],
  ["superseded", 1, [RIVAL, RIVAL, null], OK],
  ["made", 1, times(3, RIVAL), { ...OK, winner: "a" }],
  ["failed", 4, MINORITY, {}],
  ["failed", 29, MINORITY, { deadlineMs: 60_000 }],
  ["made", 1, [IMAGE], {}],
  ["failed", 1, [IMAGE], { mustConfirm: true }],
  ["failed", 1, [IMAGE], { report: { hooks: { after: "failed" } } }],
  ["failed", 0, [IMAGE], { why: "source" }],
  ["failed", 0, [IMAGE], { hasOtherClusters: true }],
  ["failed", 0, [IMAGE], { report: { type: "slow_clock", isDoubted: true } }],
  ["failed", 0, [IMAGE], { report: { type: "error", code: "io" } }],
  ["superseded", 1, [BASE], { report: { type: "aborted", reason: "older_than_present" } }],
  ["made", 1, [RIVAL], { winner: "a" }],
  ["superseded", 1, [RIVAL, null, null], {}],
  ["failed", 5, [RIVAL, null, null], { winner: "a", notices: ["awaiting_majority"] }],
  ["superseded included", 1, [RIVAL, null, null], { winner: "a", mustConfirm: true }],
])(
  "without voters, a replace with one receipt ends as '%s' after %i surveys (%#)",
  (expected, surveys, images, options) => {
    const { reason = "older_server", report = {}, status = null, winner = "b", notices = [] } = options;
    const reports = [
      { type: "unguarded", reason },
      { type: "accepted", host: "n1" },
      { type: "received", machine: "n1" },
    ];
    const run = runScripted(
      replaceVersion({ ...SETTINGS, ...options }, {}, { image: BASE, tree: indexOf(BASE) }, { redosLeft: 0 }),
      {
        upload: [uploadOf(options, ...reports, CONFLICT, report)],
        page: [status],
        survey: [serving(...images)],
        read: [readOf(indexOf(RIVAL, winner))],
      },
    );
    expect([describeOutcome(run.result.outcome), run.requests("survey").length, run.notices]).toEqual([
      expected,
      surveys,
      notices,
    ]);
  },
);

const REDO = { kind: "redo", by: RIVAL };
const sent = (facts) => ({
  earlier: [{ index: indexOf(IMAGE, "a"), images: [IMAGE], attempts: [{ image: IMAGE }], ...facts }],
});
const AHEAD = { aheadServers: ["n2"] };
const OURS = { ...sent(), read: readOf(indexOf(IMAGE, "a")), redo: 0 };
test.each([
  ["add ba made", {}],
  ["add ba failed", { outcomes: [{ kind: "failed" }] }],
  ["add ba drop failed", { outcomes: [{ kind: "failed", isAbsent: true }] }],
  ["add cd failed merging", { ...sent(), outcomes: [{ kind: "failed", isAbsent: true }] }],
  ["add ba drop add cd made merging", { outcomes: [REDO], redo: 1 }],
  ["add ba drop superseded", { outcomes: [REDO], deadlineMs: 0 }],
  ["add ba add present merging", { outcomes: [{ ...REDO, isIn: true }], deadlineMs: 0, redo: 2 }],
  ["superseded", { ...AHEAD, redo: 0 }],
  // Files of one block have the same hash with either size.
  ["add cd made merging", { ...AHEAD, read: readOf({ ...indexOf(RIVAL), blockBytes: 1_048_576 }) }],
  ["unsupported merging", { ...AHEAD, read: readOf({ ...indexOf(RIVAL), hashName: "sha512/256" }) }],
  ["add present", OURS],
  ["add ab present", { ...OURS, standing: "undecided" }],
  ["add ba made uploading_again", { ...OURS, standing: "minority" }],
  ["add present merging", { ...sent(), wasMade: true }],
  ["add ba made", { ...sent(), wasMade: true, read: readOf(undefined, { timestamp: 1 }) }],
  ["add cd made merging 4500", { ...sent(), wasMade: true, read: readOf(indexOf(RIVAL), { timestamp: 1 }) }],
  ["add cd made merging", { ...sent({ hasArrived: true }), wasMade: false }],
  ["add present merging", sent({ hasArrived: true })],
  ["add present merging", { ...sent({ attempts: [] }), wasCommitted: true }],
])(
  "the log entries, replaced images, result, notices and wait of a mount's commit are '%s' (%#)",
  (expected, options) => {
    const {
      earlier = [],
      aheadServers = [],
      outcomes = [],
      standing = "committed",
      wasMade = null,
      wasCommitted = false,
    } = options;
    const trace = [];
    const changes = {
      mounted: indexOf(BASE),
      changed: { tree: indexOf(IMAGE, "a"), image: IMAGE },
      earlier,
      mountedAt: EARLIER,
      seal: (tree) => constant({ tree, image: IMAGE }),
      newAttemptId: () => "",
      findSecrets: () => constant([]),
      beginLog: () => ({ add: () => trace.push("add"), drop: () => trace.push("drop") }),
    };
    const cluster = {
      surveyMounted: () => constant({ aheadServers }),
      newest: () => constant(options.read ?? readOf(indexOf(RIVAL, "b"))),
      examineBase: () => constant({ refusal: null }),
      standingOf: () => constant(standing),
      wasMade: () => constant(wasMade),
      wasCommitted: () => constant(wasCommitted),
      *replace(_, { image }) {
        trace.push(image.slice(0, 2));
        return { outcome: yield* runTask("upload", {}) };
      },
    };
    const run = runScripted(commitMountChanges({ ...SETTINGS, ...options }, changes, cluster), {
      upload: [...outcomes, { kind: "made" }],
    });
    expect([...trace, run.result.kind, ...run.notices, run.elapsedMs].filter(Boolean).join(" ")).toBe(
      expected,
    );
  },
);
