/** Tests the interpreter for update routines. */
import { expect, test } from "vitest";
import { runUpdateRoutine } from "../../../../../adapters/client/update/run-routine.ts";
import { runTask, sleep, startTask } from "../../../../../kernel/client/update/routine.ts";

test("a task that fails ends a long wait with its error, and stops the other tasks", async () => {
  function* routine() {
    yield* startTask("survey", { entryPoints: [], deadlineMs: 1 });
    yield* startTask("resolve", { name: "web1" });
    yield* sleep(3_600_000);
  }
  let surveyStop: AbortSignal | undefined;
  const run = runUpdateRoutine(routine(), {
    survey: (_, stop) => new Promise(() => (surveyStop = stop)),
    resolve: () => Promise.reject(new Error("no resolver")),
  });
  await expect(run).rejects.toThrow("no resolver");
  expect(surveyStop?.aborted).toBe(true);
});

test("a routine that starts a task without a performer fails instead of hanging", async () => {
  await expect(runUpdateRoutine(runTask("resolve", { name: "web1" }), {})).rejects.toThrow("performer");
});
