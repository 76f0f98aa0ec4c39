/**
 * Runs the conditional changes of one path in the order of their calls. If they overlapped, all but one would lose and repeat.
 * Deployments do not wait, because a later one must be able to supersede one that is stuck.
 */
import type { MonoMs, VPath } from "../../../kernel/core/model/ids.ts";
import { createClock } from "../../runtime/clock.ts";
import { unlessAborted } from "../../runtime/unless-aborted.ts";
import type { Call } from "./call.ts";
import { CiruelaError } from "./error.ts";

export class PathQueues {
  /** For each path, a promise that resolves when all its calls have ended. */
  readonly #tails = new Map<VPath, Promise<unknown>>();

  run<Value>(path: VPath, call: Call, work: (queuedMs: number) => Promise<Value>): Promise<Value> {
    const earlier = this.#tails.get(path);
    const result = call.run(async () =>
      work(earlier === undefined ? 0 : await awaitTurn(call, path, earlier)),
    );
    const tail: Promise<unknown> = Promise.allSettled([earlier, result]).then(
      () => this.#tails.get(path) === tail && this.#tails.delete(path),
    );
    this.#tails.set(path, tail);
    return result;
  }
}

/** Returns how long the call has waited. */
async function awaitTurn(
  { uploadSettings: { access, deadlineMs } }: Call,
  path: VPath,
  earlier: Promise<unknown>,
): Promise<number> {
  const clock = createClock();
  const start = clock.now().mono;
  const timeout = new Promise<"late">((done) =>
    clock.setAlarm((start + deadlineMs) as MonoMs, () => done("late")),
  );
  const ended = await unlessAborted(Promise.race([earlier, timeout]), access.signal);
  const queuedMs = clock.now().mono - start;
  clock.close();
  access.signal.throwIfAborted();
  if (ended !== "late" && queuedMs < deadlineMs) return queuedMs;
  throw new CiruelaError(
    "deadline",
    `${path}: earlier calls that change this path had not ended after ${deadlineMs} ms, so nothing was changed: combine frequent changes, or raise --deadline`,
  );
}
