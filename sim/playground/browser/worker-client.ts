/**
 * Runs one script at a time in a web worker, within the limits of events and wall time.
 *
 * A run never yields, so the only way to stop it is to terminate the worker. Unlike the HTML report, the playground
 * therefore never falls back to the main thread. An idle worker is reused, because its caches speed up the next run.
 */
import type { BrowserRunMessage } from "../../reports/recording/report-payload.ts";
import { LIMITS, withRemedy } from "../limits.ts";
import type { Scene } from "../scene.ts";

export type RunResult =
  | { readonly kind: "done"; readonly scene: Scene }
  | { readonly kind: "failed"; readonly reason: string };

export type Simulator = {
  /** Cancels any earlier run, whose callback is then never called. */
  run(script: string, onResult: (result: RunResult) => void): void;
  /** Terminates the worker. */
  cancel(): void;
};

export function createSimulator(): Simulator {
  let worker: Worker | null = null;
  let running: {
    readonly timer: ReturnType<typeof setTimeout>;
    readonly onResult: (result: RunResult) => void;
  } | null = null;

  function cancel(): void {
    clearTimeout(running?.timer);
    worker?.terminate();
    [worker, running] = [null, null];
  }

  function fail(reason: string): void {
    const onResult = running?.onResult;
    cancel();
    onResult?.({ kind: "failed", reason });
  }

  function onMessage(message: BrowserRunMessage<Scene>): void {
    if (message.kind === "refused") fail(`Line ${message.line}: ${message.what}.`);
    else if (message.kind === "failed") fail(`The simulator failed: ${message.error}`);
    else if (message.kind === "done") {
      const finished = running;
      running = null;
      clearTimeout(finished?.timer);
      finished?.onResult({ kind: "done", scene: message.recording });
    } else if (message.steps > LIMITS.events)
      fail(withRemedy(`The run was stopped after ${LIMITS.events} events`));
  }

  function startWorker(): Worker {
    // The site's bundler recognises this exact expression.
    const started = new Worker(new URL("./worker.ts", import.meta.url), { type: "module" });
    started.addEventListener("message", ({ data }: MessageEvent<BrowserRunMessage<Scene>>) => {
      if (worker === started) onMessage(data);
    });
    started.addEventListener("error", () => {
      if (worker === started)
        fail("The simulator failed to load. Check your connection, and reload the page.");
    });
    return started;
  }

  return {
    cancel,
    run(script, onResult) {
      if (running !== null) cancel();
      const reason = withRemedy(`The run was stopped after ${LIMITS.wallSeconds} seconds`);
      running = { timer: setTimeout(() => fail(reason), LIMITS.wallSeconds * 1000), onResult };
      (worker ??= startWorker()).postMessage(script, []);
    },
  };
}
