import { expect, test } from "vitest";
import { readBaseVersion } from "../../../../../kernel/client/update/read-base.ts";
import type { TaskOf } from "../../../../../kernel/client/update/routine.ts";
import type { MonoMs, VPath } from "../../../../../kernel/core/model/ids.ts";

test("a change keeps the named hosts after the voters have redirected its read", () => {
  const routine = readBaseVersion({ path: "/site/a" as VPath, entryPoints: ["web1"], deadlineMs: 60_000 });
  let step = routine.next();
  for (let now = 0; !step.done; step = routine.next((now += 100) as MonoMs)) {
    if (step.value.kind !== "start") continue;
    const task = step.value.task as TaskOf<"read">;
    const newest = { address: task.request.entryPoints[0] === "web1" ? "10.0.0.2:1" : null };
    task.result = { ok: true, index: { image: "a" }, provenance: { newest, arriving: null } } as never;
  }
  expect(step.value).toMatchObject({ entryPoints: ["10.0.0.2:1", "web1"] });
});
