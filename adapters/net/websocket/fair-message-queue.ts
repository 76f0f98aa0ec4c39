/**
 * Fair queue for received messages that have not been processed yet. Each event loop iteration processes messages for a
 * limited time, taking connections in round-robin order, so that a thousand busy connections delay neither the others
 * nor new ones.
 *
 * It also applies backpressure: while a client is not reading its responses, none of its further messages are
 * processed.
 */
import { assert } from "../../../kernel/core/base/assert.ts";

export type MessageQueue<Link> = {
  /** Processes a message now, or queues it until the connection's turn. */
  put(link: Link, message: Buffer): void;
  /** Returns true if the connection has queued messages, in which case the caller should stop reading from it. */
  has(link: Link): boolean;
  /** Resumes processing messages from connections that were paused because their send buffers were full. */
  resume(): void;
  /** Handles a closed connection: processes its queued messages unless the queue is too full, and then calls `onDrained`. */
  finish(link: Link, onDrained: () => void): void;
  drop(link: Link): void;
};

export type MessageQueueOptions<Link extends { readonly host: string }> = {
  process(link: Link, message: Buffer): void;
  /** Returns true if the connection's send buffer has space for a response. */
  isReady(link: Link): boolean;
  /** Called when a connection's queue becomes empty, so that reading can resume. */
  onEmpty(link: Link): void;
  /** Called when the queue is full and this connection's host holds more than its fair share of the queued bytes. */
  onOverflow(link: Link): void;
};

const TIME_SLICE_MS = 2; // Time slice per event loop iteration.
/**
 * Limit on queued bytes across all connections. When it is exceeded, hosts that hold more than their fair share are
 * disconnected.
 */
const QUEUED_BYTES_MAX = 16 * 1024 * 1024;
const SHARES_MIN = 8; // One host's share is at most 1/8 of the queue.
const MESSAGE_OVERHEAD_BYTES = 256; // Estimated memory overhead per queued message.
const LONG_MESSAGE_BYTES = 64 * 1024; // Longer messages (indexes) took several reads to arrive, and ignore the time slice.

type ConnectionBacklog = { readonly messages: Buffer[]; onDrained: (() => void) | null };

export function createMessageQueue<Link extends { readonly host: string }>(
  options: MessageQueueOptions<Link>,
): MessageQueue<Link> {
  /** Queued messages by connection, in round-robin order. */
  const queued = new Map<Link, ConnectionBacklog>();
  const bytesByHost = new Map<string, number>();
  let bytes = 0;
  let sliceEndsAt: number | null = null;
  let isScheduled = false;

  function hasTime(): boolean {
    const now = performance.now();
    if (sliceEndsAt === null) {
      sliceEndsAt = now + TIME_SLICE_MS;
      setImmediate(() => {
        sliceEndsAt = null;
      });
    }
    return now < sliceEndsAt;
  }

  function schedule(): void {
    if (isScheduled || queued.size === 0) return;
    isScheduled = true;
    setImmediate(processQueued);
  }

  function processQueued(): void {
    isScheduled = false;
    // A connection with more messages moves to the end of the map, where this loop visits it again.
    for (const [link, backlog] of queued) {
      if (backlog.onDrained === null && !options.isReady(link)) continue;
      if (!hasTime()) return schedule();
      const message = backlog.messages.shift();
      assert(message !== undefined, "a queued connection has at least one message");
      addBytes(link, -costOf(message));
      queued.delete(link);
      queued.set(link, backlog);
      options.process(link, message);
      if (backlog.messages.length > 0) continue;
      queued.delete(link);
      if (backlog.onDrained === null) options.onEmpty(link);
      else backlog.onDrained();
    }
  }

  function addBytes({ host }: Link, delta: number): number {
    const hostBytes = (bytesByHost.get(host) ?? 0) + delta;
    if (hostBytes === 0) bytesByHost.delete(host);
    else bytesByHost.set(host, hostBytes);
    bytes += delta;
    return hostBytes;
  }

  function drop(link: Link): void {
    for (const each of queued.get(link)?.messages ?? []) addBytes(link, -costOf(each));
    queued.delete(link);
  }

  return {
    put(link, message) {
      const backlog = queued.get(link);
      const isLong = message.length > LONG_MESSAGE_BYTES;
      if (backlog === undefined && options.isReady(link) && (hasTime() || isLong))
        return options.process(link, message);
      if (backlog === undefined) queued.set(link, { messages: [message], onDrained: null });
      else backlog.messages.push(message);
      const hostBytes = addBytes(link, costOf(message));
      const share = QUEUED_BYTES_MAX / Math.max(SHARES_MIN, bytesByHost.size);
      if (bytes > QUEUED_BYTES_MAX && hostBytes > share) return options.onOverflow(link);
      schedule();
    },
    has: (link) => queued.has(link),
    resume: schedule,
    finish(link, onDrained) {
      const backlog = queued.get(link);
      if (backlog !== undefined && bytes <= QUEUED_BYTES_MAX / 2) {
        backlog.onDrained = onDrained;
        return schedule();
      }
      drop(link);
      onDrained();
    },
    drop,
  };
}

function costOf(message: Buffer): number {
  return message.length + MESSAGE_OVERHEAD_BYTES;
}
