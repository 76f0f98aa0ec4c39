/**
 * Keep-alive of a WebSocket connection: when to send a ping, and when to close the connection as silent.
 *
 * Pings on unused connections would be most of a large cluster's traffic. The dialler therefore sends one `idle` ping,
 * after which both sides ping rarely until the next message. This needs no negotiation: a side that does not regard the
 * connection as idle sends its own pings, and the other side always responds.
 */
import type { WebSocket } from "ws";

/** One ping and its pong prove to both sides that the connection is alive, so neither pings again for this long. */
const PING_AGE_MS = 1_500;
const SILENCE_TIMEOUT_MS = 5_000; // Both 0.6.12 and we drop a connection after this much silence.
/** Both of these periods are longer by this much while the connection is idle. */
const IDLE_EXTENSION_MS = 20_000;

export const IDLE_PING = Buffer.from("idle");

export type Keepalive = {
  lastSeenAt: number;
  /** When either side last sent a ping. */
  pingedAt: number;
  /** True from an `idle` ping until the next message. */
  isIdle: boolean;
};

/** Returns the action that is due. The caller must send the ping, which is recorded here. */
export function checkKeepalive(link: Keepalive, now: number): "none" | "ping" | "close" {
  const extensionMs = link.isIdle ? IDLE_EXTENSION_MS : 0;
  if (now - link.lastSeenAt > SILENCE_TIMEOUT_MS + extensionMs) return "close";
  if (now - link.pingedAt < PING_AGE_MS + extensionMs) return "none";
  link.pingedAt = now;
  return "ping";
}

/** Restarts the short timeout of an idle connection, whose silence so far was expected. */
export function resumeKeepalive(link: Keepalive): void {
  if (!link.isIdle) return;
  link.isIdle = false;
  link.lastSeenAt = link.pingedAt = performance.now();
}

/**
 * Returns a ping handler that keeps at most one pong in flight, and then answers only the latest ping (RFC 6455,
 * section 5.5.3). Pings that were queued behind a large frame arrive in a burst, and `ws` would close the connection at
 * the 61st.
 */
export function createPonger(socket: WebSocket): (data: Buffer) => void {
  let sending = false;
  let latest: Buffer | null = null;
  const pong = (data: Buffer): void => {
    sending = true;
    socket.pong(data, undefined, () => {
      sending = false;
      const next = latest;
      latest = null;
      if (next !== null) pong(next);
    });
  };
  return (data) => {
    if (sending) latest = data;
    else pong(data);
  };
}
