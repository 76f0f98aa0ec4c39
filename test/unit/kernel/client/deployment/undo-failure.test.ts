import { expect, test } from "vitest";
import { undoFailedDeployment } from "../../../../../kernel/client/deployment/release/undo-failure.ts";
import { constant, runScripted, serverOf, versionOf } from "../update/scripted-routine.ts";

const PLACE = { path: "/site/a", cluster: { entryPoints: ["web1", "web2"] } };
const FAILED_TRANSFER = {
  source: { index: { image: "b" } },
  signed: { timestamp: 20 },
  job: { record: { step: { live: { id: "b" } } } },
  announced: true,
  receipts: new Map(),
  hasHookFailed: true,
};

test("the rollback of a failed deployment does not wait again for a server that was down before it", () => {
  const run = { request: { deadlineMs: 60_000 }, start: 0, deadline: 60_000 };
  const before = {
    responding: [{ address: "10.0.0.1:24783" }],
    silent: [
      { addresses: ["10.0.0.2:24783"], silence: { contact: "unreachable" } },
      { addresses: ["10.0.0.3:24783"], silence: { contact: "slow" } },
    ],
  };
  const routine = undoFailedDeployment(run, PLACE, FAILED_TRANSFER, before);
  let step = routine.next().value;
  while (step.kind === "now") step = routine.next(0).value;
  expect(step.task).toMatchObject({ kind: "survey", request: { down: ["10.0.0.2:24783"] } });
});

const build = (image, at, facts) => versionOf(image, { timestamp: at, origin: {}, ...facts });
const holding = (live, ...others) => {
  const kept = others.filter(({ image }) => image !== live.image);
  const versions = [live, ...kept.map((each) => ({ ...each, isPresent: false }))];
  return serverOf(1, live.image, { versions, problems: [] });
};
const [GOOD, FAULTY] = [build("a", 10), build("b", 20, { afterFailed: true })];

/** @param states the server in each survey after the cancellation */
function undo(...states) {
  const host = { notify() {}, identify: (_, all) => constant(all.map(() => ({ trust: "trusted" }))) };
  const run = { host, request: { deadlineMs: 60_000, startedAt: 15 }, start: 0, deadline: 60_000 };
  return runScripted(undoFailedDeployment(run, PLACE, FAILED_TRANSFER), {
    survey: [holding(FAULTY, GOOD), ...states].map((each) => [each]),
    upload: [{}],
  });
}

test.each([
  ["that has restored its target", "undone", "a", 21],
  ["that has lost against a later build", "not_live", "c", 30],
])("a cancellation %s ends as %s", (_, expected, winner, timestamp) => {
  const { result, requests } = undo(holding(build(winner, timestamp), FAULTY, GOOD));
  expect(requests("upload")).toMatchObject([{ job: { role: "cancel", known: "a", signedAt: 21 } }]);
  expect(result.kind).toBe(expected);
});

const restored = (facts) => holding(build("a", 21, facts), FAULTY);
const STARTING = restored({ isAfterPending: true });

test.each([
  ["succeeds", [STARTING, restored({})], []],
  ["fails", [STARTING, restored({ afterFailed: true })], ["after_failed"]],
  ["never ends", [STARTING], ["after_pending"]],
])("the rollback waits for an `after` hook of the restored version that %s", (_, states, kinds) => {
  expect(undo(...states).result.faults.map(({ kind }) => kind)).toEqual(kinds);
});

test("the rollback does not wait for a server whose `check` hook has rejected it", () => {
  const { result, elapsedMs } = undo({ ...holding(FAULTY, GOOD), refused: { image: "a", timestamp: 21 } });
  expect([result.faults, elapsedMs]).toMatchObject([[{ kind: "check_rejected", image: "a" }], 0]);
});
