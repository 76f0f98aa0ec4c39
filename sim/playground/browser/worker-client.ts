/**
 * Runs one task at a time in a web worker, within the limits of events and wall time.
 *
 * A task never yields, so the only way to stop it is to terminate the worker. Unlike the HTML report, the playground
 * therefore never falls back to the main thread. An idle worker is reused, because its caches speed up the next run.
 */
import type { BrowserRunMessage } from "../../reports/recording/report-payload.ts";
import { LIMITS, withRemedy } from "../limits.ts";
import type { Scene } from "../scene.ts";
import type { SearchProgress } from "../search.ts";

export type WorkerRequest = {
  readonly task:
    | { readonly kind: "play"; readonly script: string }
    | { readonly kind: "reduce"; readonly script: string }
    | { readonly kind: "search"; readonly seed: number };
  /** Selects the planted bug. An empty list selects none. */
  readonly versions: readonly number[];
};

type SearchMessage =
  { readonly kind: "tried"; readonly progress: SearchProgress } | { readonly kind: "ended" };
export type WorkerMessage = BrowserRunMessage<Scene> | SearchMessage;

/** Every event except `tried` ends its task. */
export type TaskEvent =
  | SearchMessage
  | { readonly kind: "done"; readonly scene: Scene }
  | { readonly kind: "timed_out" }
  | { readonly kind: "failed"; readonly reason: string };

export type Simulator = {
  /** Cancels any earlier task, whose callback is then never called again. */
  start(request: WorkerRequest, onEvent: (event: TaskEvent) => void): void;
  /** Terminates the worker. */
  cancel(): void;
};

export function createSimulator(): Simulator {
  let worker: Worker | null = null;
  let running: {
    readonly timer: ReturnType<typeof setTimeout>;
    readonly onEvent: (event: TaskEvent) => void;
  } | null = null;

  function cancel(): void {
    clearTimeout(running?.timer);
    worker?.terminate();
    [worker, running] = [null, null];
  }

  function abort(event: TaskEvent): void {
    const onEvent = running?.onEvent;
    cancel();
    onEvent?.(event);
  }

  function fail(reason: string): void {
    abort({ kind: "failed", reason });
  }

  function finish(event: TaskEvent): void {
    const finished = running;
    running = null;
    clearTimeout(finished?.timer);
    finished?.onEvent(event);
  }

  function onMessage(message: WorkerMessage): void {
    if (message.kind === "refused") fail(`Line ${message.line}: ${message.what}.`);
    else if (message.kind === "failed") fail(`The simulator failed: ${message.error}`);
    else if (message.kind === "done") finish({ kind: "done", scene: message.recording });
    else if (message.kind === "ended") finish(message);
    else if (message.kind === "tried") running?.onEvent(message);
    else if (message.steps > LIMITS.events)
      fail(withRemedy(`The run was stopped after ${LIMITS.events} events`));
  }

  function startWorker(): Worker {
    // The site's bundler recognises this exact expression.
    const started = new Worker(new URL("./worker.ts", import.meta.url), { type: "module" });
    started.addEventListener("message", ({ data }: MessageEvent<WorkerMessage>) => {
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
    start(request, onEvent) {
      if (running !== null) cancel();
      running = { timer: setTimeout(() => abort({ kind: "timed_out" }), LIMITS.wallSeconds * 1000), onEvent };
      (worker ??= startWorker()).postMessage(request, []);
    },
  };
}
