/**
 * Fair queue for received messages that have not been processed yet. Each event loop iteration processes messages for a
 * limited time, taking connections in round-robin order, so that a thousand busy connections delay neither the others
 * nor new ones.
 *
 * It also applies backpressure: while a client is not reading its responses, none of its further messages are
 * processed.
 */
import { assert } from "../../kernel/assert.ts";

export type Inbox<Link> = {
  /** Processes a message now, or queues it until the connection's turn. */
  put(link: Link, message: Buffer): void;
  /** Returns true if the connection has queued messages, in which case the caller should stop reading from it. */
  has(link: Link): boolean;
  /** Resumes connections that were waiting for their responses to be sent. */
  resume(): void;
  /** Handles a closed connection: processes its queued messages unless the queue is too full, and then calls `onDrained`. */
  finish(link: Link, last: () => void): void;
  drop(link: Link): void;
};

export type InboxOptions<Link extends { readonly host: string }> = {
  process(link: Link, message: Buffer): void;
  /** Returns true if the connection's send buffer has space for a response. */
  isReady(link: Link): boolean;
  /** Called when a connection's queue becomes empty, so that reading can resume. */
  onEmpty(link: Link): void;
  /** Called when the queue is full and this connection's host has exceeded its share. */
  onOverflow(link: Link): void;
};

const TURN_MS = 2; // Time slice per event loop iteration.
/** Across all connections. Beyond it, hosts over their share are disconnected. */
const QUEUED_BYTES_MAX = 16 * 1024 * 1024;
const SHARES_MIN = 8; // Ensures that a single host never gets the whole queue.
const MESSAGE_BYTES = 256; // Estimated memory overhead per queued message.
const LONG_BYTES = 64 * 1024; // Longer messages (indexes) took several reads to arrive, and ignore the time slice.

type Queued = { readonly messages: Buffer[]; onDrained: (() => void) | null };

export function createInbox<Link extends { readonly host: string }>(
  options: InboxOptions<Link>,
): Inbox<Link> {
  /** Queued messages by connection, in round-robin order. */
  const queued = new Map<Link, Queued>();
  const hosts = new Map<string, number>();
  let bytes = 0;
  let turnEndsAt: number | null = null;
  let isPlanned = false;

  function hasTime(): boolean {
    const now = performance.now();
    if (turnEndsAt === null) {
      turnEndsAt = now + TURN_MS;
      setImmediate(() => {
        turnEndsAt = null;
      });
    }
    return now < turnEndsAt;
  }

  function plan(): void {
    if (isPlanned || queued.size === 0) return;
    isPlanned = true;
    setImmediate(takeTurn);
  }

  function takeTurn(): void {
    isPlanned = false;
    // A connection with more messages moves to the end of the map, where this loop visits it again.
    for (const [link, own] of queued) {
      if (own.onDrained === null && !options.isReady(link)) continue;
      if (!hasTime()) return plan();
      const message = own.messages.shift();
      assert(message !== undefined, "a queued connection has at least one message");
      count(link, -costOf(message));
      queued.delete(link);
      queued.set(link, own);
      options.process(link, message);
      if (own.messages.length > 0) continue;
      queued.delete(link);
      if (own.onDrained === null) options.onEmpty(link);
      else own.onDrained();
    }
  }

  function count({ host }: Link, more: number): number {
    const ofHost = (hosts.get(host) ?? 0) + more;
    if (ofHost === 0) hosts.delete(host);
    else hosts.set(host, ofHost);
    bytes += more;
    return ofHost;
  }

  function drop(link: Link): void {
    for (const each of queued.get(link)?.messages ?? []) count(link, -costOf(each));
    queued.delete(link);
  }

  return {
    put(link, message) {
      const own = queued.get(link);
      const isLong = message.length > LONG_BYTES;
      if (own === undefined && options.isReady(link) && (hasTime() || isLong))
        return options.process(link, message);
      if (own === undefined) queued.set(link, { messages: [message], onDrained: null });
      else own.messages.push(message);
      const ofHost = count(link, costOf(message));
      const share = QUEUED_BYTES_MAX / Math.max(SHARES_MIN, hosts.size);
      if (bytes > QUEUED_BYTES_MAX && ofHost > share) return options.onOverflow(link);
      plan();
    },
    has: (link) => queued.has(link),
    resume: plan,
    finish(link, last) {
      const own = queued.get(link);
      if (own !== undefined && bytes <= QUEUED_BYTES_MAX / 2) {
        own.onDrained = last;
        return plan();
      }
      drop(link);
      last();
    },
    drop,
  };
}

function costOf(message: Buffer): number {
  return message.length + MESSAGE_BYTES;
}
