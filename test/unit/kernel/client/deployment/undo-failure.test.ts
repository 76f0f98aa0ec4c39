import { expect, test } from "vitest";
import { undoFailedDeployment } from "../../../../../kernel/client/deployment/release/undo-failure.ts";

test("the rollback of a failed deployment does not wait again for a server that was down before it", () => {
  const run = { request: { deadlineMs: 60_000 }, start: 0, deadline: 60_000 };
  const place = { path: "/site/a", cluster: { entryPoints: ["web1", "web2"] } };
  const transfer = {
    source: { index: { image: "b" } },
    signed: { timestamp: 20 },
    job: { record: { step: { live: { id: "b" } } } },
    announced: true,
    receipts: new Map(),
    hasHookFailed: true,
  };
  const before = {
    responding: [{ address: "10.0.0.1:24783" }],
    silent: [
      { addresses: ["10.0.0.2:24783"], silence: { contact: "unreachable" } },
      { addresses: ["10.0.0.3:24783"], silence: { contact: "slow" } },
    ],
  };
  const routine = undoFailedDeployment(run, place, transfer, before);
  let step = routine.next().value;
  while (step.kind === "now") step = routine.next(0).value;
  expect(step.task).toMatchObject({ kind: "survey", request: { down: ["10.0.0.2:24783"] } });
});
