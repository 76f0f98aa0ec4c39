/** Runs the calls that change one path in the order in which they were made. If they overlapped, all but one would lose. */
import type { MonoMs, VPath } from "../../../kernel/core/model/ids.ts";
import { createClock } from "../../runtime/clock.ts";
import { unlessAborted } from "../../runtime/unless-aborted.ts";
import type { Call } from "./call.ts";
import { CiruelaError } from "./error.ts";

type QueuedWork<Value> = (call: Call, queuedMs: number) => Promise<Value>;

export class PathQueues {
  /** For each path, a promise that resolves when all its calls have ended. */
  readonly #tails = new Map<VPath, Promise<unknown>>();

  /** The work gets a new `Call` after a wait, because a deployment yields to every version that was signed after its call began. */
  run<Value>(path: VPath, begin: () => Call, work: QueuedWork<Value>): Promise<Value> {
    const earlier = this.#tails.get(path);
    const start = (queuedMs: number): Promise<Value> => begin().run((call) => work(call, queuedMs));
    const result =
      earlier === undefined
        ? start(0)
        : begin()
            .run((call) => awaitTurn(call, path, earlier))
            .then(start);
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
  if (ended !== "late" && queuedMs < deadlineMs) return queuedMs;
  throw new CiruelaError(
    "deadline",
    `${path}: earlier calls that change this path had not ended after ${deadlineMs} ms, so nothing was changed: combine frequent changes, or raise --deadline`,
  );
}
