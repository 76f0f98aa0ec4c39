/** Handles the signals that ask the simulator to stop. A normal exit runs the handlers that delete its bundles. */
import { EXIT } from "./command-spec.ts";

export const STOP_SIGNALS = ["SIGINT", "SIGTERM"] as const;

/** Exits on a stop signal, unless a search is listening for it in order to print its summary first. */
export function exitOnStopSignals(): void {
  for (const signal of STOP_SIGNALS)
    process.on(signal, () => {
      if (process.listenerCount(signal) === 1) process.exit(EXIT.interrupted);
    });
}

/** Calls `listener` on each stop signal, until the returned function is called. */
export function onStopSignal(listener: () => void): () => void {
  for (const signal of STOP_SIGNALS) process.on(signal, listener);
  return () => {
    for (const signal of STOP_SIGNALS) process.off(signal, listener);
  };
}
