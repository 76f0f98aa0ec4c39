/**
 * Simulates the hook commands of one host. Each command takes virtual time, and dies with the process that started it.
 */
import type { HookRunner } from "../../adapters/port.ts";
import type { HookRun } from "../../kernel/effect.ts";
import type { HookEnd } from "../../kernel/hook-report.ts";
import type { OpId } from "../../kernel/ids.ts";
import type { Prng } from "../../kernel/prng.ts";

/** The behaviour of one hook command: `end` returns its result after `micros`, unless the server cancels it first. */
export type Command = { readonly micros: number; readonly end: () => HookEnd };
export type CommandOf = (run: HookRun, draw: Prng) => Command;

export type Surroundings = {
  readonly commandOf: CommandOf;
  readonly draw: () => Prng;
  /** Schedules a callback, which is dropped if the process exits first. */
  readonly after: (micros: number, run: () => void) => void;
  /** Runs a callback as soon as the process can handle events, which it cannot while it is paused. */
  readonly whenRunning: (run: () => void) => void;
  /** Called when a command starts or ends. */
  readonly changed: () => void;
};

export type Commands = HookRunner & { count(): number };

const ENDED_MICROS = 2_000; // time that a cancelled command takes to exit

export function createCommands({ commandOf, draw, after, whenRunning: tell, changed }: Surroundings): Commands {
  const running = new Map<OpId, (end: HookEnd) => void>();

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
        const ended = end(); // The command finishes now, even if a paused server receives the result later.
        tell(() => done(ended));
      });
    },
    end(op) {
      const done = running.get(op);
      if (done === undefined) return;
      remove(op);
      const how = "cancelled by the server";
      after(ENDED_MICROS, () => tell(() => done({ kind: "failed", how, output: "" })));
    },
    count: () => running.size,
  };
}
