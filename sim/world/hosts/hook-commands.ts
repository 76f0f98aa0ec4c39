/**
 * Simulates the hook commands of one host. Each command takes virtual time, and dies with the process that started it.
 */
import type { HookRunner } from "../../../adapters/runtime/ports.ts";
import type { HookRun } from "../../../kernel/boundary/effect.ts";
import type { HookOutcome } from "../../../kernel/core/model/hook-report.ts";
import type { OpId } from "../../../kernel/core/model/ids.ts";
import type { Prng } from "../../../kernel/core/base/prng.ts";

/** The behaviour of one hook command: `end` returns its result after `micros`, unless the server cancels it first. */
export type SimHookCommand = { readonly micros: number; readonly end: () => HookOutcome };
export type HookCommandFactory = (run: HookRun, draw: Prng) => SimHookCommand;

export type HookEnvironment = {
  readonly commandOf: HookCommandFactory;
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

export function createSimHookRunner(environment: HookEnvironment): SimHookRunner {
  const { commandOf, draw, after, whenRunning, changed } = environment;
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
