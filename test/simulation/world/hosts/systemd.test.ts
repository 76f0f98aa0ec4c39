/** Tests the model of systemd against the documented behaviour of systemd 252. */
import { expect, test } from "vitest";
import type { SystemctlRequest, SystemctlResult } from "../../../../kernel/boundary/systemd.ts";
import { createSimSystemd, type UnitFile } from "../../../../sim/world/hosts/systemd.ts";
import { createTimeline, MILLISECOND } from "../../../../sim/world/hosts/timeline.ts";

const UNIT: UnitFile = {
  name: "app.service",
  onlyVerb: null,
  isOneshot: false,
  isEnabled: true,
  startMicros: 0,
  restartMicros: 100 * MILLISECOND,
  startsMax: 5,
};

function boot(crashMicros: number | null, file: Partial<UnitFile> = {}) {
  const [timeline, build] = [createTimeline(), { images: new Map<string, string>(), crashMicros, loads: 0 }];
  const systemd = createSimSystemd([{ ...UNIT, ...file }], {
    timeline,
    load: () => ({ ...build, loads: ++build.loads }),
    notify() {},
  });
  const wait = (ms: number): void => timeline.runUntil(timeline.now() + ms * MILLISECOND);
  function run(command: SystemctlRequest["command"]): SystemctlResult {
    const results: SystemctlResult[] = [];
    systemd.execute({ command, unit: UNIT.name, timeoutMs: 60_000 }, (result) => results.push(result));
    while (results[0] === undefined) wait(1);
    return results[0];
  }
  systemd.boot();
  wait(1);
  return { systemd, build, wait, run, show: () => run("show").status };
}

test("refuses a restart after a crash loop, until reset-failed", () => {
  const { build, wait, run, show } = boot(10 * MILLISECOND);
  wait(2_000);
  expect([build.loads, show()]).toMatchObject([5, { state: "failed", restarts: 5 }]);
  build.crashMicros = null;
  expect([run("reload").kind, run("restart").kind]).toEqual(["refused", "refused"]);
  run("reset-failed");
  expect(show()).toMatchObject({ state: "inactive", restarts: 0 });
  expect(run("restart").kind).toBe("ok");
});

test("stops a healthy unit at its sixth start, and starts it again after the interval", () => {
  const { wait, run, show } = boot(null);
  expect(Array.from({ length: 5 }, () => run("restart").kind)).toEqual(["ok", "ok", "ok", "ok", "refused"]);
  expect(show()).toMatchObject({ state: "failed", result: "start-limit-hit" });
  wait(10_000);
  expect(run("start").kind).toBe("ok");
});

test("lets a start wait for the automatic one, whose count a restart zeroes", () => {
  const { build, wait, run, show } = boot(10 * MILLISECOND);
  wait(20);
  expect(show()).toMatchObject({ state: "activating", subState: "auto-restart" });
  build.crashMicros = null;
  run("start");
  expect([build.loads, show()]).toMatchObject([2, { state: "active", restarts: 1 }]);
  run("restart");
  expect(show()?.restarts).toBe(0);
});

test("loads nothing for a reload during a start", () => {
  const { build, run } = boot(null, { startMicros: 50 * MILLISECOND });
  expect([run("reload").kind, build.loads]).toEqual(["ok", 1]);
});

test("returns the result of a oneshot unit", () => {
  const { build, run, show } = boot(null, { isOneshot: true });
  expect([run("restart").kind, show()?.state]).toEqual(["ok", "inactive"]);
  build.crashMicros = 0;
  expect([run("restart").kind, show()?.state]).toEqual(["refused", "failed"]);
});

test("denies all but the listed verb under an older rule", () => {
  const { run } = boot(null, { onlyVerb: "reload" });
  expect([run("reset-failed"), run("start"), run("reload")].map(({ isDenied }) => isDenied)).toEqual([
    true,
    true,
    undefined,
  ]);
});

test.each([
  [true, "active"],
  [false, "inactive"],
])("starts a unit after a power cut only if it is enabled (%s)", (isEnabled, state) => {
  const { systemd, wait, run, show } = boot(null, { isEnabled });
  run("start");
  systemd.powerOff();
  systemd.boot();
  wait(1);
  expect(show()?.state).toBe(state);
});
