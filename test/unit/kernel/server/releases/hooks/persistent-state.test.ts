/** Tests the hook state that a commit persists, and the problems and messages that derive from it. */
import { expect, test } from "vitest";
import { EMPTY_HOOK_STATE } from "../../../../../../kernel/core/wire/files/hook-file.ts";
import * as state from "../../../../../../kernel/server/releases/hooks/persistent-state.ts";
import * as failures from "../../../../../../kernel/server/releases/hooks/report-failures.ts";
import { completeMessageOf } from "../../../../../../kernel/server/releases/hooks/report-results.ts";
import { handleStageScan } from "../../../../../../kernel/server/releases/hooks/tamper-check.ts";
import { hookReportOf } from "../../../../../../kernel/server/state/releases/hooks.ts";
import { START_WALL_MS } from "../../../node-rig.ts";
import { A, B, C, failureOf, PATH, serverWith } from "../../maintenance/path-conditions.ts";
import { apply, deletion, deployment, versionOf } from "../../records/records-rig.ts";

const HOOKED = "has a A@0; start after=reload";
const [LIVE, NEXT] = [versionOf(A, 0), versionOf(B, 2)];
const SAME_RELEASE = { ...NEXT, release: { id: A, isDerived: true } };
const owed = (version, old, passed = false) => ({ ...version, old, passed });
const FAILED = { ...LIVE, passed: false };
const REPAIR = { owed: [{ ...LIVE, old: null, repair: 1 }], repaired: LIVE };
const stateWith = (fields) => fields && { ...EMPTY_HOOK_STATE, ...fields };

test.each([
  ["a new image", NEXT, {}, { owed: [owed(NEXT, A)] }],
  ["a repair", LIVE, {}, REPAIR],
  ["a second repair", LIVE, { repaired: LIVE }, { repaired: LIVE, stale: LIVE }],
  ["a repair after the version was signed again", LIVE, { repaired: versionOf(A, -2) }, REPAIR],
  ["a repair before the hook has started", LIVE, { owed: [owed(LIVE, C)] }, { owed: [owed(LIVE, C)] }],
  ["a successor of a repair", NEXT, { repaired: LIVE, stale: LIVE }, { owed: [owed(NEXT, A)] }],
  ["a repair after a failed hook", LIVE, { failed: LIVE }, { ...REPAIR, failed: LIVE }],
  ["a repair with a stale hook", LIVE, { owed: [owed(NEXT, A)] }, REPAIR],
  ["a successor of a failure", NEXT, { failed: LIVE }, { owed: [owed(NEXT, A)], failed: LIVE }],
  ["a later successor of a failure", NEXT, { failed: versionOf(C, -2) }, { owed: [owed(NEXT, A)] }],
  ["a rejected version", NEXT, { refused: NEXT }, { owed: [owed(NEXT, A)] }],
  ["a version before a rejected one", LIVE, { refused: NEXT }, { ...REPAIR, refused: NEXT }],
  [
    "a successor of a skipped hook",
    NEXT,
    { owed: [owed(LIVE, C)] },
    { owed: [owed(LIVE, C), owed(NEXT, C)] },
  ],
  ["a rollback of a skipped hook", NEXT, { owed: [owed(LIVE, B)] }, { owed: [owed(LIVE, B), owed(NEXT, A)] }],
  ["a release's second image", SAME_RELEASE, {}, { notified: A }],
  ["a release's third image", SAME_RELEASE, { notified: C }, { notified: C }],
  ["a failed release", SAME_RELEASE, { failed: FAILED }, { owed: [owed(NEXT, A)], failed: FAILED }],
  [
    "a failure that an older server stored",
    SAME_RELEASE,
    { failed: LIVE },
    { owed: [{ ...NEXT, old: A }], failed: LIVE },
  ],
  [
    "an unfinished release",
    SAME_RELEASE,
    { owed: [owed(LIVE, C)] },
    { owed: [owed(LIVE, C), owed(NEXT, C)] },
  ],
  ["the next release", NEXT, { notified: C }, { owed: [owed(NEXT, C)] }],
  ["the image of the last hook", NEXT, { notified: B }, { owed: [owed(NEXT, A)] }],
])(
  "persists one hook per release, with the image that the last hook saw: %s",
  (_, pending, before, expected, condition = "idle") => {
    const { node } = serverWith(HOOKED, condition);
    state.cacheHookState(node, PATH, stateWith(before));
    expect(state.hookStateForCommit(node, { path: PATH, pending })).toEqual(stateWith(expected));
  },
);

test("a commit clears the state of a hook that is no longer configured", () => {
  const { node } = serverWith("has a A@0; start");
  state.cacheHookState(node, PATH, stateWith({ failed: LIVE, notified: C }));
  expect(state.hookStateForCommit(node, { path: PATH, pending: NEXT })).toEqual(EMPTY_HOOK_STATE);
});

test.each([
  ["after", 1, LIVE, A],
  ["after", null, LIVE, C],
  ["after", 1, versionOf(A, -2), C],
  ["check", 1, {}, C],
])(
  "counts the live version's hook as skipped until its own process has started (%#)",
  (kind, op, version, old) => {
    const { node } = serverWith(HOOKED);
    state.cacheHookState(node, PATH, stateWith({ owed: [owed(LIVE, C)] }));
    node.hooks.running = [{ job: { kind, path: PATH, ...version }, phase: op ? "process" : "listing" }];
    expect(state.hookStateForCommit(node, { path: PATH, pending: NEXT }).owed[1]).toEqual(owed(NEXT, old));
  },
);

test.each([
  [NEXT, [NEXT], null],
  [LIVE, [LIVE], LIVE],
  [NEXT, [LIVE], LIVE],
])("drops a failure only once another version with a pending hook is live (%#)", (live, hooks, failed) => {
  expect(state.withoutReplacedFailure({ owed: hooks, failed: LIVE }, live)).toEqual({ owed: hooks, failed });
});

test.each([
  ["blocks", NEXT, {}],
  ["committing", NEXT, { owed: [owed(NEXT, A)] }],
  ["committing", SAME_RELEASE, { notified: A }],
])("a write of the hook state preserves the state of a running commit (%#)", (kind, pending, expected) => {
  const { node, directory, takeDiskRequests } = serverWith(HOOKED);
  node.downloads.running.set(PATH, { path: PATH, pending, phase: { kind }, staging: {} });
  state.persistHookState(node, { path: PATH }, EMPTY_HOOK_STATE, directory);
  expect(takeDiskRequests().map(({ mark }) => mark)).toEqual([stateWith(expected)]);
});

test("a commit unqueues only the after hooks of other images at its path", () => {
  const { node } = serverWith(HOOKED);
  const job = { kind: "after", path: PATH, ...LIVE };
  const others = [
    { ...job, kind: "check" },
    { ...job, path: "/site/b" },
    { ...job, image: B },
  ];
  node.hooks.queue.push(job, ...others);
  const download = { path: PATH, pending: NEXT };
  state.queueAfterHook(node, download, state.hookStateForCommit(node, download));
  expect(node.hooks.queue).toEqual([...others, { ...job, ...owed(NEXT, A) }]);
});

test("keeps one report per image until that image is removed, and shortens it for gossip", () => {
  const { node } = serverWith(HOOKED);
  const text = "x".repeat(300);
  for (const version of [NEXT, LIVE, LIVE, LIVE])
    state.storeHookReport(node, PATH, version, { how: `${text}.`, output: `.${text}` });
  expect(completeMessageOf(node, PATH, A).hooks).toEqual({ how: text, output: text });
  state.discardHookReport(node, { path: PATH, version: LIVE });
  expect([A, B].map((image) => hookReportOf(node, PATH, image) !== null)).toEqual([false, true]);
  state.discardHookReport(node, { path: PATH, version: NEXT });
  expect(node.hooks.reports.size).toBe(0);
});

test.each([
  [HOOKED, { refused: NEXT }, [deletion(2)], true, true],
  [HOOKED, { refused: LIVE }, [], false, false],
  [HOOKED, { failed: LIVE }, [], true, true],
  [HOOKED, { failed: NEXT }, [], false, false],
  ["start", { refused: NEXT }, [deletion(1)], true, true],
  ["start", { refused: NEXT }, [deletion(2)], false, true],
  ["start", { refused: NEXT }, [deployment(A, 0, { expires: 2 }), 2], false, true],
  ["start", { refused: NEXT }, [deployment(A, 0, { expires: 2 }), 1], true, true],
  ["start", { refused: NEXT }, [deployment(A, 0, { expires: 1 }), 2], true, true],
])(
  "reports a hook failure until its version is replaced or removed, or while a peer offers it (%#)",
  (commands, fields, steps, ...expected) => {
    const { node, problem } = serverWith(commands);
    state.cacheHookState(apply(node, ...steps), PATH, stateWith(fields));
    const reported = [failures.updateHookProblem, failures.reportRejectedOffer].map((update) => {
      update(node, PATH);
      return problem(`hooks of ${PATH}`) !== undefined;
    });
    expect(reported).toEqual(expected);
  },
);

test.each([
  ["\n", "killed"],
  ["1\n2\n3\n", "killed: 2; 3"],
  [`.${"x".repeat(300)}`, `killed: ${"x".repeat(300)}`],
])("quotes the last two lines and 300 characters of a hook's output (%#)", (output, expected) => {
  expect(failures.describeHookOutcome({ how: "killed", output })).toBe(expected);
});

const written = (files: string[], others: string[]) => ({
  ok: true,
  value: { kind: "written", files, others },
});

test.each([
  [failureOf("io"), null, []],
  [written([], ["/1", "/2", "/3"]), "1, 2, 3", []],
  [written(["/\xff"], ["/1", "/2", "/3"]), "\\xff, 1, 2, ...", [NEXT.timestamp]],
])(
  "blames a rejecting hook only for known changes, and scans live files only after an edit (%#)",
  (result, names, scans) => {
    const { node, download, takeDiskRequests } = serverWith(
      "has a A@0; start check=lint; upload a B@2; done put_promise load_index prepare_stage ready_stage",
    );
    handleStageScan(
      node,
      { download, since: START_WALL_MS + 9, end: { kind: "refused", how: "exit", output: "" } },
      result,
    );
    expect(hookReportOf(node, PATH, B, names ? "check_changed" : "check_refused").how).toBe(
      names ? `exit, and the hook modified the version's files (${names})` : "exit",
    );
    expect(takeDiskRequests().flatMap(({ since }) => since ?? [])).toEqual(scans);
  },
);
