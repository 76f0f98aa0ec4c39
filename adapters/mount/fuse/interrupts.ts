/**
 * Decides whether an interrupted request is cancelled with EINTR.
 *
 * Linux sends one INTERRUPT per request, for the first signal of any kind, and then blocks the caller until we respond,
 * even after SIGKILL. An EINTR response reaches the application in spite of SA_RESTART. So an interrupted request keeps
 * running, and we poll the caller's pending signals until the request completes or the caller has to exit.
 *
 * Source: Linux, Documentation/filesystems/fuse.rst, "Interrupting filesystem operations"; proc_pid_status(5).
 */
import { readFileSync, readlinkSync } from "node:fs";
import { constants } from "node:os";

/**
 * What the pending signals of a blocked application thread will do to it. `quit` means a SIGINT or SIGTERM whose
 * handler cannot run until our response arrives.
 */
export type SignalIntent = "fatal" | "quit" | "continue" | "unknown";

export type InterruptMonitorOptions = {
  readonly isPending: (request: number) => boolean;
  readonly cancel: (request: number) => void;
};

const POLL_MS = 100;
/**
 * How long a FUSE request may keep running after its caller gets a handled SIGINT or SIGTERM, or a signal that we
 * cannot identify.
 */
const QUIT_GRACE_MS = 2_000;

function maskOf(...names: readonly NodeJS.Signals[]): bigint {
  return names.reduce((mask, name) => mask | (1n << BigInt(constants.signals[name] - 1)), 0n);
}
const QUIT_SIGNALS = maskOf("SIGINT", "SIGTERM");
/** Signals whose default action does not terminate the process. */
const NON_FATAL_SIGNALS = maskOf(
  "SIGCHLD",
  "SIGCONT",
  "SIGURG",
  "SIGWINCH",
  "SIGSTOP",
  "SIGTSTP",
  "SIGTTIN",
  "SIGTTOU",
);

/** Returns a function that starts polling the pending signals of the thread that is blocked in a request. */
export function createInterruptMonitor({ isPending, cancel }: InterruptMonitorOptions) {
  function poll(request: number, thread: number, quitSince: number | null): void {
    if (!isPending(request)) return;
    const intent = signalIntentOf(threadStatus(thread));
    const now = performance.now();
    const since = intent === "continue" ? null : (quitSince ?? now);
    if (intent === "fatal" || (since !== null && now - since >= QUIT_GRACE_MS)) cancel(request);
    else setTimeout(poll, POLL_MS, request, thread, since).unref();
  }
  return (request: number, thread: number): void => poll(request, thread, null);
}

/** @param status  the text of `/proc/TID/status` */
export function signalIntentOf(status: string): SignalIntent {
  if (!status.includes("\nSigPnd:")) return "unknown";
  const field = (name: string): bigint =>
    BigInt(`0x${new RegExp(`^${name}:\\s*([0-9a-f]+)$`, "m").exec(status)?.[1] ?? "0"}`);
  const pending = (field("SigPnd") | field("ShdPnd")) & ~field("SigBlk") & ~field("SigIgn");
  if ((pending & ~field("SigCgt") & ~NON_FATAL_SIGNALS) !== 0n) return "fatal";
  return (pending & QUIT_SIGNALS) === 0n ? "continue" : "quit";
}

/**
 * Reads a thread's status from `/proc`. Returns an empty string if the thread is hidden from us, or if `/proc` belongs
 * to another PID namespace.
 */
function threadStatus(thread: number): string {
  try {
    const isOwnNamespace = readlinkSync("/proc/self") === String(process.pid);
    return isOwnNamespace ? readFileSync(`/proc/${thread}/status`, "latin1") : "";
  } catch {
    return "";
  }
}
