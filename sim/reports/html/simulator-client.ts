/** Starts the simulator that is embedded in the HTML report, and sends it scripts to run, one at a time. */
import type { BrowserRunMessage, RunInBrowser } from "../recording/report-payload.ts";

/** Starts the simulator inside the HTML report. `source` is its bundled JavaScript. */
export function createEmbeddedSimulator(source: string): RunInBrowser {
  const url = URL.createObjectURL(new Blob([source], { type: "text/javascript" }));
  let worker: Worker | null = null;
  let queue: Promise<void> = Promise.resolve();

  const runInWorker: RunInBrowser<Promise<void>> = (request, onMessage) =>
    new Promise((done, fail) => {
      const running = (worker ??= new Worker(url));
      const listeners = new AbortController();
      const { signal } = listeners;
      running.addEventListener("error", (event) => fail(new Error(event.message)), { signal });
      running.addEventListener(
        "message",
        ({ data }: MessageEvent<BrowserRunMessage>) => {
          onMessage(data);
          if (data.kind === "progress") return;
          listeners.abort();
          done();
        },
        { signal },
      );
      running.postMessage(request, []);
    });

  const runOnMainThread: RunInBrowser<Promise<void>> = async (request, onMessage) => {
    const globals = globalThis as { ciruelaRun?: RunInBrowser };
    if (globals.ciruelaRun === undefined) {
      await new Promise((done, fail) => {
        const script = document.createElement("script");
        script.addEventListener("load", done);
        script.addEventListener("error", () => fail(new Error("the simulator failed to load")));
        script.src = url;
        document.head.append(script);
      });
    }
    globals.ciruelaRun?.(request, onMessage);
  };

  const runWithFallback: RunInBrowser<Promise<void>> = async (request, onMessage) => {
    try {
      await runInWorker(request, onMessage);
    } catch {
      worker = null; // some browsers do not start workers for file: URLs
      try {
        await runOnMainThread(request, onMessage);
      } catch (error) {
        onMessage({ kind: "failed", error: error instanceof Error ? error.message : String(error) });
      }
    }
  };

  return (request, onMessage) => {
    queue = queue.then(() => runWithFallback(request, onMessage));
  };
}
