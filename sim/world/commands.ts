/** Commands of the operator on one computer. Each takes its time, and ends with the process that runs it. */
import type { HookRunner } from "../../adapters/port.ts";
import type { HookRun } from "../../kernel/effect.ts";
import type { HookEnd } from "../../kernel/hook-report.ts";
import type { OpId } from "../../kernel/ids.ts";
import type { Prng } from "../../kernel/prng.ts";

/** What a command does: `end` is called after so many microseconds, unless the server ends the command before. */
export type Command = { readonly micros: number; readonly end: () => HookEnd };
export type CommandOf = (run: HookRun, draw: Prng) => Command;

export type Surroundings = {
  readonly commandOf: CommandOf;
  readonly draw: () => Prng;
  /** Runs it later, if the process still lives. */
  readonly after: (micros: number, run: () => void) => void;
  /** Runs it when the process takes events. */
  readonly tell: (run: () => void) => void;
  /** Commands that run now are others than before. */
  readonly changed: () => void;
};

export type Commands = HookRunner & { count(): number };

const ENDED_MICROS = 2_000; // a program that is told to end

export function createCommands({ commandOf, draw, after, tell, changed }: Surroundings): Commands {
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
        const ended = end(); // a server that is paused hears of it later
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
