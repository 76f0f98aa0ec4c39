/** Tests what `rollback --from` plans, and which choices a plain `rollback` offers, for each state of a path. */
import { expect, test } from "vitest";
import { buildHistory, findRelease, signingsOf } from "../../../../../kernel/client/deployment/history.ts";
import { planRelease } from "../../../../../kernel/client/deployment/plan.ts";
import { findAmbiguity } from "../../../../../kernel/client/deployment/release/ambiguity.ts";
import { identifyFaultyVersion } from "../../../../../kernel/client/deployment/release/faulty-version.ts";
import { mergeReleaseHistories } from "../../../../../kernel/client/survey/release-history.ts";
import { serverOf, versionOf } from "../update/scripted-routine.ts";
import { containsBuild, lineageOf } from "../../../../../kernel/client/deployment/lineage.ts";
import { planUndo } from "../../../../../kernel/client/deployment/release/plan-undo.ts";

const live = (image, timestamp, facts) => versionOf(image, { timestamp, isRevoked: false, ...facts });
const kept = (image, timestamp, facts) => live(image, timestamp, { isPresent: false, ...facts });
const has = (versions, facts) => serverOf(1, null, { versions, ...facts });
const fetching = (image, ms, facts) => ({
  holdings: [{ image, state: "downloading", since: new Date(ms).toISOString(), ...facts }],
});
const built = (commit) => ({ annotations: { meta: { commit } } });
const [A, B, C, DOWN] = [kept("a", 10), kept("b", 20), kept("c", 30), has(null, { answered: false })];
const B_LIVE = live("b", 20, built("22"));
const HEALTHY = has([A, B_LIVE]);
const ROLLED_BACK = has([A, live("b", 41, { first: B, deployedAt: 20, role: "restore" }), C]);
const REJECTED = has([A, B_LIVE], { refused: { image: "c", timestamp: 30 } });
const ABORTED = has([A, B_LIVE], { lastAccepted: { image: "c", timestamp: 30 } });
const UPLOADING = has([A, B_LIVE], fetching("c", 30));
const CANCELLED = has([A, live("b", 31, { first: B, deployedAt: 20, role: "cancel" }), C]);
const CANARY = has([A, B, live("c", 30, { isUnverified: true })]);
const INTERIM = { release: { id: "b", isDerived: true } };
const BUILD = { origin: {} };
const changeOf = (image) => ({ origin: { parent: { image }, root: { id: "b", commit: "22" } } });
const CHANGED = has([A, kept("b", 20, BUILD), kept("c", 30, changeOf("b")), live("d", 40, changeOf("c"))]);
const STEP = { role: "assets", step: { live: { id: "b" }, coming: { id: "c", commit: "333" } } };
const betweenSteps = (facts) => has([A, B, live("i", 25, { ...INTERIM, ...built("22"), ...STEP, ...facts })]);
const FULL = "f".repeat(40);

function historyOf(servers) {
  const releases = mergeReleaseHistories(servers.filter(({ answered }) => answered));
  const signers = signingsOf(releases.versions).map(() => ({ trust: "trusted" }));
  return buildHistory(servers, releases, signers, false);
}

/** Runs the lookup against servers whose log cannot be read. */
function identify(history, name) {
  const routine = identifyFaultyVersion({ path: "/site/a" }, history, name);
  for (let step = routine.next(0); ; step = routine.next(0)) {
    if (step.done) return step.value;
    if (step.value.kind === "start") step.value.task.result = [];
  }
}

test.each([
  ["b", "replace b>a", [HEALTHY]],
  ["22", "replace b>a", [HEALTHY]],
  ["22", "replace b>a faulty", [has([A, kept("c", 14, built("22")), B_LIVE])]],
  ["2", "ambiguous", [has([kept("a", 10, built("21")), B_LIVE])]],
  ["a", "not_live", [HEALTHY]],
  ["c", "not_live", [ROLLED_BACK]],
  ["b", "replace b>a rolled_back", [ROLLED_BACK]],
  ["b", "no_rollback_target", [has([live("b", 41, { first: B, deployedAt: 20, role: "restore" }), C])]],
  ["b", "replace b>a rolled_back", [has([A, live("b", 41, { role: "restore" }), C])]],
  ["a", "replace a>b", [has([live("a", 41, { first: A, deployedAt: 30, role: "cancel" }), B])]],
  ["b", "replace b>a cancelled", [CANCELLED]],
  ["c", "not_live", [REJECTED]],
  ["c", "cancel c>b", [REJECTED, REJECTED, DOWN]],
  ["c", "cancel c>b", [UPLOADING]],
  ["d", "cancel c>b", [has([A, B_LIVE], fetching("c", 30, { release: { id: "d" } }))]],
  ["b", "replace c>a supersedes c", [UPLOADING]],
  ["c", "cancel c>b", [CANARY, HEALTHY]],
  ["b", "replace c>a faulty supersedes c", [CANARY, HEALTHY]],
  ["b", "replace i>a", [has([A, B, live("i", 25, { role: "assets", ...INTERIM })])]],
  ["a", "not_live", [HEALTHY, HEALTHY, DOWN]],
  ["a", "faulty_unconfirmed", [HEALTHY, DOWN]],
  ["a 1", "not_live", [HEALTHY, DOWN]],
  ["a auto", "not_live", [HEALTHY, DOWN]],
  ["a auto", "faulty_unconfirmed", [HEALTHY, { ...DOWN, silence: { contact: "slow" } }]],
  ["a auto", "faulty_unconfirmed", [HEALTHY, HEALTHY, DOWN, DOWN]],
  ["a auto", "repeat b>b", [HEALTHY, has([live("a", 10)])]],
  ["a all", "faulty_unconfirmed", [HEALTHY, HEALTHY, DOWN]],
  ["a", "repeat b>b", [HEALTHY, HEALTHY, has([live("a", 10)])]],
  ["a majority", "not_live", [HEALTHY, HEALTHY, has([live("a", 10)])]],
  ["22", "faulty_changed", [has([A, kept("b", 20, built("22")), live("c", 30)])]],
  ["b", "faulty_changed", [has([A, kept("b", 20, built("22")), live("c", 30)])]],
  ["b", "faulty_changed", [has([A, kept("b", 20, BUILD), live("c", 30)])]],
  ["b", "not_live", [has([A, B, live("c", 30)])]],
  ["22", "not_live", [has([A, kept("b", 20, built("22")), live("c", 30, BUILD)])]],
  ["b", "faulty_changed", [CHANGED]],
  ["22", "faulty_changed", [CHANGED]],
  ["c", "faulty_changed", [CHANGED]],
  ["d", "replace d>c", [CHANGED]],
  ["a", "not_live", [CHANGED]],
  [FULL, "not_live", [CHANGED]],
  ["22", "faulty_changed", [has([live("e", 50, changeOf("d"))])]],
  ["c", "faulty_changed", [has([kept("c", 30, changeOf("b")), live("e", 50, changeOf("d"))])]],
  ["a", "not_live", [has([A, live("e", 50, changeOf("d"))])]],
  ["a", "faulty_changed", [has([A, live("e", 50, { origin: { parent: { image: "d" } } })])]],
  ["b", "faulty_changed", [CHANGED, has([live("e", 50, { ...BUILD, isUnverified: true })])]],
  ["b", "repeat e>e", [CHANGED, has([live("e", 50, BUILD)])]],
  ["33", "stop_assets i>i", [betweenSteps()]],
  ["c", "stop_assets i>i", [betweenSteps({ afterFailed: true })]],
  ["c", "stop i>b", [betweenSteps(), HEALTHY]],
  ["22", "replace i>a supersedes c", [betweenSteps()]],
  [FULL, "not_live", [betweenSteps()]],
  [FULL, "stop_assets i>i", [betweenSteps({ step: undefined })]],
  ["f", "faulty_unknown", [HEALTHY]],
  [FULL, "not_live", [HEALTHY]],
  [`${FULL} auto`, "not_live", [HEALTHY, HEALTHY, DOWN]],
  [`${FULL} auto`, "faulty_unconfirmed", [HEALTHY, DOWN]],
  [FULL, "faulty_unknown", [has([A, live("b", 20)])]],
])("rollback --from %s plans '%s' (%#)", (command, expected, servers) => {
  const [name, confirm = null] = command.split(" ");
  const history = historyOf(servers);
  const faulty = identify(history, name);
  const request = { intent: "rollback", to: null, confirm: Number(confirm) || confirm };
  const { kind, plan, warnings } = "kind" in faulty ? faulty : planRelease(request, history, 50, faulty);
  const words = plan && [
    plan.action,
    `${plan.from}>${plan.target.image}`,
    ...warnings.map(({ cause, build }) => cause ?? `supersedes ${build.id}`),
  ];
  expect(kind ?? words.join(" ")).toBe(expected);
});

test("--from and --to choose both ends, and must differ", () => {
  const history = historyOf([has([A, B, live("c", 30)])]);
  const plan = (to) => planRelease({ intent: "rollback", to }, history, 50, identify(history, "c"));
  expect([plan("a").plan.target.image, plan("c").kind]).toEqual(["a", "target_is_faulty"]);
});

test("--to accepts a commit that names one version", () => {
  const history = historyOf([has([kept("a", 10, built("21")), B_LIVE])]);
  expect([findRelease(history, "21").image, findRelease(history, "2").kind]).toEqual(["a", "ambiguous"]);
});

test.each([
  ["a deployment", null, [HEALTHY]],
  [
    "a deployment of earlier files",
    "reverted: b from c, a from b, c to c",
    [has([A, live("b", 40, { first: B }), C])],
  ],
  ["a retry", null, [has([A, live("b", 41, { first: B, deployedAt: 20, role: "retry" })])]],
  ["a rejection and a deployment", null, [has([A, { ...C, isTakenBack: true }, live("b", 40)])]],
  ["the switch of a canary", null, [CANARY, HEALTHY]],
  ["a rollback that a server has missed", null, [ROLLED_BACK, DOWN]],
  ["a deletion", null, [has([A, B], { rules: { deletedAt: 25, deletions: [25] } })]],
  ["a rollback", "rolled_back: b from c, a from b, c to c", [ROLLED_BACK]],
  ["a rejection", "never_live: b from c, a from b", [REJECTED]],
  ["an aborted upload", "never_live: b from c, a from b", [ABORTED]],
  ["a cancellation", "never_live: b from c, a from b", [CANCELLED]],
  ["the start of an upload", "uploading: b from c, a from b", [UPLOADING]],
  [
    "the first step of retain",
    "never_live: i stop, a from i",
    [has([A, B, live("i", 25, { role: "assets", ...INTERIM })])],
  ],
  ["the start of that step", "uploading: b stop, a from b", [has([A, B_LIVE], fetching("i", 25, INTERIM))]],
])("a plain rollback after %s has the ambiguity %s", (_, expected, servers) => {
  const ambiguity = findAmbiguity(planRelease({ intent: "rollback", to: null }, historyOf(servers), 50).plan);
  const choices = ambiguity?.choices.map(({ result, command: { intent, faulty, to } }) =>
    [result.image, faulty ? `from ${faulty}` : to ? `to ${to}` : intent].join(" "),
  );
  expect(ambiguity && `${ambiguity.cause}: ${choices.join(", ")}`).toBe(expected);
});

const FAILED = { afterFailed: true, afterPassed: false };
const FAILING = live("e", 50, { ...BUILD, ...FAILED });
const ON_FAILING = { ...FAILED, origin: { parent: { image: "e" }, root: { id: "e" } } };

const FAILED_AGAIN = { afterFailed: true, first: B };

test.each([
  ["a release that once passed", "b", [A, kept("b", 20, { ...FAILED, afterPassed: true })]],
  [
    "a release that an older server has restored",
    "b",
    [A, kept("b", 31, { ...FAILED_AGAIN, role: "cancel" })],
  ],
  ["two failed deployments to an older server", "a", [A, kept("b", 30, FAILED_AGAIN)]],
  ["a failed retry on an older server", "a", [A, kept("b", 31, { ...FAILED_AGAIN, role: "retry" })]],
  ["a failed deployment", "a", [A, kept("b", 20, FAILED)]],
  ["a build whose hook was skipped", "a", [A, kept("b", 20, { afterPassed: false })]],
  ["a change during an outage", "c", [kept("b", 20, BUILD), kept("c", 30, { ...FAILED, ...changeOf("b") })]],
  ["a change to the same faulty build", "no_target", [kept("c", 30, ON_FAILING)]],
])("an undo after %s ends with %s", (_, expected, earlier) => {
  const servers = [has([...earlier, FAILING])];
  const failed = { image: "e", build: "e", timestamp: 50, before: [has(earlier)], wasRejected: true };
  const { step } = planUndo(historyOf(servers), lineageOf(servers), failed);
  expect(step.target?.image ?? step.kind).toBe(expected);
});

test("a build may be live after an older client's changes have pushed it out of the history", () => {
  const lineage = lineageOf([has([C, live("d", 40)])]);
  const known = [{ id: "b", commit: "22" }, { id: "c" }, { id: "d" }, { id: "e", commit: "55" }];
  const answers = ["b", "e"].map((build) => containsBuild({ ...lineage, known }, "d", new Set([build])));
  expect(answers).toEqual(["unknown", "no"]);
});

test("an undo leaves a healthy build that a change to its files has replaced", () => {
  const failed = { image: "b", build: "b", timestamp: 20, before: [], wasRejected: false };
  expect(planUndo(historyOf([CHANGED]), lineageOf([CHANGED]), failed).step).toEqual({ kind: "built_upon" });
});
