import { expect, test } from "vitest";
import { readBaseVersion } from "../../../../../kernel/client/update/read-base.ts";

test("a change keeps the named hosts after the voters have redirected its read", () => {
  const routine = readBaseVersion({ path: "/site/a", entryPoints: ["web1"], deadlineMs: 60_000 });
  let step = routine.next();
  for (let now = 0; !step.done; step = routine.next((now += 100))) {
    const { task } = step.value;
    if (task === undefined) continue;
    const newest = { address: task.request.entryPoints[0] === "web1" ? "10.0.0.2:1" : null };
    task.result = { ok: true, index: { image: "a" }, origin: { newest, arriving: null } };
  }
  expect(step.value.entryPoints).toEqual(["10.0.0.2:1", "web1"]);
});
