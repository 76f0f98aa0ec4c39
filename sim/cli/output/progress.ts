/** Reports the progress of a long search on standard error: as a bar on a terminal, and as periodic lines otherwise. */
import { clearInterval, setInterval } from "node:timers";

export type SeedProgress = { count(done: number): void; end(): void };

const LINE_INTERVAL_MS = 10_000;
const BAR_INTERVAL_MS = 100;
const BAR_CHARACTERS = 30;

export function startProgress(total: number, stream: NodeJS.WriteStream, unit = "seeds"): SeedProgress {
  const startedAt = performance.now();
  let done = 0;
  const elapsed = (): string => `${Math.round((performance.now() - startedAt) / 1000)} s`;
  const printLine = (): void => void stream.write(`${done} of ${total} ${unit}, ${elapsed()}\n`);
  const drawBar = (): void => {
    const filled = Math.floor((done * BAR_CHARACTERS) / total);
    const drawn = "#".repeat(filled).padEnd(BAR_CHARACTERS, ".");
    stream.write(`\r[${drawn}] ${done} of ${total} ${unit}, ${elapsed()} `);
  };
  const timer = stream.isTTY
    ? setInterval(drawBar, BAR_INTERVAL_MS)
    : setInterval(printLine, LINE_INTERVAL_MS);
  return {
    count(completed) {
      done = completed;
    },
    end() {
      clearInterval(timer);
      if (stream.isTTY) stream.write("\r\u001b[K");
    },
  };
}
