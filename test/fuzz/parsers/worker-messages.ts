/** Messages between the fuzzer's main thread and its worker thread. */
import type { FuzzFinding } from "./engine.ts";

export type FuzzWorkerData = {
  readonly target: string;
  readonly seed: number;
  readonly seconds: number;
  readonly executionsMax: number;
  /** Shared with the watchdog: the number of inputs started, the length of the current input, and then its bytes. */
  readonly shared: SharedArrayBuffer;
};
export type FuzzProgress = {
  readonly kind: "progress" | "end";
  readonly executions: number;
  readonly corpus: number;
  readonly outcomes: number;
  readonly covered: number;
  readonly total: number;
  readonly files: number;
  /** CPU time of this thread, which excludes other load on the machine. */
  readonly cpuSeconds: number;
  /** The inputs that reached new code. Only the final message includes them. */
  readonly reached: readonly Uint8Array[];
};
export type FuzzWorkerMessage = FuzzProgress | FuzzFinding;

export const SHARED_HEAD_BYTES = 8;
