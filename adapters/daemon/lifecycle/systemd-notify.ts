/**
 * Reports the server's state to systemd with sd_notify(3), if systemd started it from a `Type=notify` unit.
 *
 *   starting -> ready <-> reloading
 *                 `-> stopping
 *
 * The systemd watchdog restarts the server if heartbeats stop. They come from a timer on the main thread, so they stop
 * if its event loop is blocked.
 */
import { sendUnixDatagram } from "../../net/udp/unix-datagram.ts";

export type ServiceState = "ready" | "reloading" | "stopping";

export type ServiceNotifier = (state: ServiceState) => void;

/** Interval between the heartbeats and status updates that we send to systemd. A short watchdog timeout reduces it. */
const HEARTBEAT_MS = 10_000;
/**
 * Each heartbeat during start-up extends systemd's timeout by this much, since recovering many images can exceed the
 * default.
 */
const START_TIMEOUT_EXTENSION_MS = 60_000;

/** Maximum number of unsent lines to queue. If nothing reads the socket, the oldest are dropped. */
const UNSENT_LINES_MAX = 8;

export type ServiceOptions = {
  readonly environment: Readonly<Record<string, string | undefined>>;
  /** Returns a one-line summary of the server's activity for `systemctl status`. */
  readonly statusText: () => string;
};

export function createServiceNotifier({ environment, statusText }: ServiceOptions): ServiceNotifier {
  const socket = environment["NOTIFY_SOCKET"] ?? "";
  if (socket === "") return () => {};
  let isStarting = true;
  let lastStatus = "";
  /** State changes that could not be sent because the socket was full. The next heartbeat retries them. */
  let unsent: readonly string[] = [];

  function send(state: readonly string[], heartbeatLines: readonly string[]): void {
    const status = `STATUS=${statusText()}`;
    const lines = [...unsent, ...state, ...heartbeatLines, ...(status === lastStatus ? [] : [status])];
    if (lines.length === 0) return;
    const wasSent = sendUnixDatagram(socket, lines.join("\n"));
    if (wasSent) lastStatus = status;
    unsent = wasSent ? [] : [...unsent, ...state].slice(-UNSENT_LINES_MAX);
  }

  function heartbeat(): void {
    const more = isStarting ? [`EXTEND_TIMEOUT_USEC=${START_TIMEOUT_EXTENSION_MS * 1_000}`] : [];
    send([], [...more, ...(watchdogMs === null ? [] : ["WATCHDOG=1"])]);
  }

  const watchdogMs = watchdogTimeoutOf(environment);
  setInterval(heartbeat, Math.min(HEARTBEAT_MS, (watchdogMs ?? Infinity) / 3)).unref();
  heartbeat();
  return (state) => {
    if (state === "ready") isStarting = false;
    send(STATE_LINES[state](), []);
  };
}

const STATE_LINES: Readonly<Record<ServiceState, () => readonly string[]>> = {
  ready: () => ["READY=1"],
  // Units with `Type=notify-reload` require the timestamp.
  reloading: () => ["RELOADING=1", `MONOTONIC_USEC=${process.hrtime.bigint() / 1_000n}`],
  stopping: () => ["STOPPING=1"],
};

/** Returns the watchdog timeout in milliseconds, or null if there is no watchdog for this process. */
function watchdogTimeoutOf(environment: ServiceOptions["environment"]): number | null {
  const { WATCHDOG_USEC: time = "", WATCHDOG_PID: pid = String(process.pid) } = environment;
  return /^[1-9][0-9]{0,14}$/.test(time) && pid === String(process.pid) ? Number(time) / 1_000 : null;
}
