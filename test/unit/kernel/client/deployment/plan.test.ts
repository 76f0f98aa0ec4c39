/** Tests the action, the target and the warnings that `rollback` and `release` derive from a history. */
import { expect, test } from "vitest";
import { buildHistory, findVersion, signingsOf } from "../../../../../kernel/client/deployment/history.ts";
import { planRelease } from "../../../../../kernel/client/deployment/plan.ts";
import { mergeReleaseHistories } from "../../../../../kernel/client/survey/release-history.ts";
import { serverOf, versionOf } from "../update/scripted-routine.ts";

const live = (image, timestamp, facts) => versionOf(image, { timestamp, isRevoked: false, ...facts });
const kept = (image, timestamp, facts) => live(image, timestamp, { isPresent: false, ...facts });
const has = (versions, facts) => serverOf(1, null, { versions, ...facts });
const fetching = (image, ms) => ({
  holdings: [{ image, state: "downloading", since: new Date(ms).toISOString() }],
});
const [A, B, DOWN] = [kept("a", 10), live("b", 20), has(null, { answered: false })];
const [EXPIRING, REFUSED] = [{ annotations: { expires: 9_000 } }, { refused: { image: "c", timestamp: 30 } }];
const [RESTORED, CANCELLED] = [31, 21].map((ms) => has([live("a", ms, { first: A }), kept("b", 20)]));

function historyOf(servers, mustBeSigned = false) {
  const releases = mergeReleaseHistories(servers.filter(({ answered }) => answered));
  const signers = signingsOf(releases.versions).map(({ trust = "trusted" }) => ({ trust }));
  return buildHistory(servers, releases, signers, mustBeSigned);
}

test.each([
  ["rollback", "replace b>a reversible", [has([A, B])]],
  ["rollback a", "replace b>a", [has([A, kept("c", 14), B])]],
  ["rollback", "replace b>a 1", [has([A, B]), DOWN]],
  ["rollback", "replace b>a", [has([A, { ...B, isRevoked: true }])]],
  ["rollback", "replace b>a 1", [has([A, { ...B, afterFailed: true }])]],
  ["rollback", "replace b>a reversible version_skipped", [has([A, kept("c", 14, { isRevoked: true }), B])]],
  ["rollback", "replace b>a reversible expiry_cancelled", [has([A, { ...B, ...EXPIRING }])]],
  ["rollback", "cancel b>a", [has([A, { ...B, isUnverified: true, ...EXPIRING }])]],
  ["rollback", "cancel b>a 1 expiry_inherited", [has([live("a", 10, EXPIRING)], fetching("b", 20))]],
  ["rollback", "replace a>b rollback_undone", [RESTORED]],
  ["rollback b", "replace a>b", [RESTORED]],
  ["rollback", "repeat a>a 1 rollback_repeated", [RESTORED, DOWN]],
  ["rollback b", "repeat b>b expiry_cancelled", [has([{ ...B, ...EXPIRING }])]],
  ["rollback a", "repeat a>a 1", [has([A, { ...B, ...EXPIRING }], fetching("a", 31))]],
  ["rollback", "restore b>b", [has([kept("b", 20, { first: A })])]],
  ["rollback", "no_rollback_target", [has([B])]],
  ["retry", "still_deploying b", [has([], fetching("b", 20))]],
  ["retry", "not_kept c", [has([B], REFUSED)]],
  ["retry", "retry b>b 1 steps_skipped", [has([B]), has([])]],
  ["retry a", "retry b>a steps_skipped", [has([A, B]), has([])]],
  ["retry a canary", "retry b>a", [has([A, B])]],
  ["retry", "retry a>a 1 rollback_completed", [CANCELLED, has([])]],
  ["retry a", "retry a>a steps_skipped", [CANCELLED]],
  ["stop", "nothing_to_stop", [has([A])]],
  ["stop", "stop_assets b>b", [has([{ ...B, role: "assets" }])]],
  ["stop", "nothing_to_stop b", [has([{ ...B, role: "assets" }], REFUSED)]],
  ["stop", "stop b>a", [has([A, B]), has([])]],
  ["stop", "stop b>a", [has([A, { ...B, isUnverified: true }])]],
  ["stop", "no_stop_target b", [has([], fetching("b", 20))]],
  ["stop", "stopped b>a", [has([B], fetching("a", 21))]],
])("the plan, outdated servers and warnings of '%s' are '%s' (%#)", (command, expected, servers) => {
  const [intent, to = null, canary] = command.split(" ");
  const { plan, warnings = [], kind, image } = planRelease({ intent, to, canary }, historyOf(servers), 40);
  const words = plan
    ? [
        plan.action,
        `${plan.from}>${plan.target.image}`,
        plan.outdated.length,
        plan.isReversible && "reversible",
      ]
    : [kind, image];
  expect([...words, ...warnings.map((each) => each.kind)].filter(Boolean).join(" ")).toBe(expected);
});

test("stopping `retain` between its steps signs later than its second step", () => {
  const { plan } = planRelease(
    { intent: "stop", to: null },
    historyOf([has([{ ...B, role: "assets" }])]),
    40,
  );
  expect(plan.job).toEqual({ role: "cancel", oldImage: null, newest: 120 });
});

test("a derived image is trusted only if its author is too, and either ID names the release", () => {
  const servers = (trust) => [
    has([
      { ...A, trust },
      { ...B, release: { id: "a", isDerived: true } },
    ]),
    has(null),
  ];
  const history = historyOf(servers("trusted"), true);
  expect(["a", "b"].map((prefix) => findVersion(history, prefix).image)).toEqual(["a", "b"]);
  expect([history.servers, history.historyServerCount]).toEqual([2, 1]);
  expect(historyOf(servers("none"), true).kind).toBe("none_trusted");
  expect(historyOf([has([])]).kind).toBe("no_history");
});
