/**
 * Simulates the hook commands and `systemctl` of one host. Each command takes virtual time, and dies with the process that
 * started it. A job that has reached systemd continues.
 */
import type { HookRunner } from "../../../adapters/runtime/ports.ts";
import type { HookRun } from "../../../kernel/boundary/effect.ts";
import type { HookOutcome } from "../../../kernel/core/model/hook-report.ts";
import type { OpId } from "../../../kernel/core/model/ids.ts";
import { assert } from "../../../kernel/core/base/assert.ts";
import { type Prng, randomBelow } from "../../../kernel/core/base/prng.ts";
import type { SimSystemd } from "./systemd.ts";
import { MILLISECOND } from "./timeline.ts";

/** The behaviour of one hook command: `end` returns its result after `micros`, unless the server cancels it first. */
export type SimHookCommand = { readonly micros: number; readonly end: () => HookOutcome };
export type HookCommandFactory = (run: HookRun, draw: Prng) => SimHookCommand;

export type HookEnvironment = {
  readonly commandOf: HookCommandFactory;
  readonly systemd: SimSystemd | undefined;
  readonly draw: () => Prng;
  /** Schedules a callback, which is dropped if the process exits first. */
  readonly after: (micros: number, run: () => void) => void;
  /** Runs a callback as soon as the process can handle events, which it cannot while it is paused. */
  readonly whenRunning: (run: () => void) => void;
  /** Called when a command starts or ends. */
  readonly changed: () => void;
};

export type SimHookRunner = HookRunner & { count(): number };

const CANCEL_MICROS = 2_000; // time that a cancelled command takes to exit
/** The longest time that `systemctl` takes to reach systemd, and again to exit. */
const SYSTEMCTL_MICROS_MAX = 15_000;

export function createSimHookRunner(environment: HookEnvironment): SimHookRunner {
  const { commandOf, systemd, draw, after, whenRunning, changed } = environment;
  const running = new Map<OpId, (end: HookOutcome) => void>();

  function remove(op: OpId): boolean {
    const isRunning = running.delete(op);
    if (isRunning) changed();
    return isRunning;
  }

  return {
    run(op, run, done) {
      const { micros, end } = commandOf(run, draw());
      running.set(op, done);
      changed();
      after(micros, () => {
        if (!remove(op)) return;
        const result = end(); // The command finishes now, even if a paused server receives the result later.
        whenRunning(() => done(result));
      });
    },
    systemctl(op, request, done) {
      assert(systemd !== undefined, "a server lists only installed units");
      const prng = draw();
      const finish: typeof done = (result) => {
        if (remove(op)) whenRunning(() => done(result));
      };
      running.set(op, done);
      changed();
      after(randomBelow(prng, SYSTEMCTL_MICROS_MAX), () => {
        if (!running.has(op)) return;
        systemd.execute(request, (result) =>
          after(randomBelow(prng, SYSTEMCTL_MICROS_MAX), () => finish(result)),
        );
        changed();
      });
      const how = `timed out after ${request.timeoutMs / 1_000} s`;
      after(request.timeoutMs * MILLISECOND, () => finish({ kind: "failed", how, output: "" }));
    },
    end(op) {
      const done = running.get(op);
      if (done === undefined) return;
      remove(op);
      const how = "cancelled by the server";
      after(CANCEL_MICROS, () => whenRunning(() => done({ kind: "failed", how, output: "" })));
    },
    count: () => running.size,
  };
}
