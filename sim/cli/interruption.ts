/** Handles the signals that ask the simulator to stop. A normal exit runs the handlers that delete its bundles. */
import { EXIT } from "./command-spec.ts";

export const STOP_SIGNALS = ["SIGINT", "SIGTERM"] as const;

/** npm forwards stop signals, so a signal to the process group, such as Ctrl-C, arrives twice within this time. */
const DUPLICATE_WINDOW_MS = 2_000;

/** Exits on a stop signal, unless a search is listening for it in order to print its summary first. */
export function exitOnStopSignals(): void {
  let deferredAt = -Infinity;
  for (const signal of STOP_SIGNALS)
    process.on(signal, () => {
      if (process.listenerCount(signal) > 1) deferredAt = performance.now();
      else if (performance.now() - deferredAt > DUPLICATE_WINDOW_MS) process.exit(EXIT.interrupted);
    });
}

/** Calls `listener` on each stop signal, until the returned function is called. */
export function onStopSignal(listener: () => void): () => void {
  for (const signal of STOP_SIGNALS) process.on(signal, listener);
  return () => {
    for (const signal of STOP_SIGNALS) process.off(signal, listener);
  };
}
