/** Reports the progress of long work on standard error: in place on a terminal, and as periodic lines otherwise. */
import { clearInterval, setInterval } from "node:timers";
import type { ShrinkProgress } from "../../runner/checking/check-script.ts";

export type SeedProgress = { count(done: number, failed?: number): void; end(): void };
export type ShrinkDisplay = { update(progress: ShrinkProgress): void; end(): void };

const LINE_INTERVAL_MS = 10_000;
const BAR_INTERVAL_MS = 100;
const BAR_CHARACTERS = 30;

/** `total` is Infinity if it is unknown. */
export function startProgress(total: number, stream: NodeJS.WriteStream, unit = "seeds"): SeedProgress {
  let [done, failures] = [0, ""];
  const end = startStatusLine(stream, (seconds) => {
    const counts = `${unit}${failures}, ${Math.round(seconds)} s`;
    if (total === Infinity) return `${done} ${counts}`;
    const bar = "#".repeat(Math.floor((done * BAR_CHARACTERS) / total)).padEnd(BAR_CHARACTERS, ".");
    return `${stream.isTTY ? `[${bar}] ` : ""}${done} of ${total} ${counts}`;
  });
  return {
    count: (completed, failed) =>
      void ([done, failures] = [completed, failed === undefined ? "" : `, ${failed} failed`]),
    end: () => void end(),
  };
}

/** Displays the progress of shrinking a script, and finally prints its result and duration. */
export function startShrinkDisplay(first: ShrinkProgress, stream: NodeJS.WriteStream): ShrinkDisplay {
  let { runs, from, to } = first;
  const describe = (seconds: number): string =>
    `from ${from} to ${to} ${to === 1 ? "line" : "lines"} in ${runs} ${runs === 1 ? "run" : "runs"} and ${seconds.toFixed(1)} s`;
  const end = startStatusLine(stream, (seconds) => `reducing the script: ${describe(seconds)} so far`);
  return {
    update: (progress) => void ({ runs, from, to } = progress),
    end: () => void stream.write(`reduced the script ${describe(end())}\n`),
  };
}

/** Returns a function that stops the display and returns the elapsed seconds. */
function startStatusLine(stream: NodeJS.WriteStream, describe: (seconds: number) => string): () => number {
  const startedAt = performance.now();
  const elapsed = (): number => (performance.now() - startedAt) / 1000;
  const timer = stream.isTTY
    ? setInterval(() => stream.write(`\r${describe(elapsed())} `), BAR_INTERVAL_MS)
    : setInterval(() => stream.write(`${describe(elapsed())}\n`), LINE_INTERVAL_MS);
  return () => {
    clearInterval(timer);
    if (stream.isTTY) stream.write("\r\u001b[K");
    return elapsed();
  };
}
