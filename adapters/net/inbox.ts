/**
 * Messages that connections have sent and that are not processed yet. A turn of the event loop processes messages for a
 * limited time, and then each connection has its turn: a thousand busy ones delay neither the others nor new connections.
 * While a client does not read its answers, none of its further messages is processed.
 */
import { assert } from "../../kernel/assert.ts";

export type Inbox<Link> = {
  /** A message: looked at now, or when its turn has come. */
  put(link: Link, message: Buffer): void;
  /** Whether something of it waits: then nothing more is to be read from it. */
  has(link: Link): boolean;
  /** Answers have gone out: connections that waited for that go on. */
  goOn(): void;
  /** It has ended: what waits of it is looked at all the same, and then `last` is called. */
  finish(link: Link, last: () => void): void;
  drop(link: Link): void;
};

export type InboxOptions<Link extends { readonly host: string }> = {
  look(link: Link, message: Buffer): void;
  /** Whether an answer to it would find room. */
  isReady(link: Link): boolean;
  /** Nothing waits of it any more: it may be read from. */
  emptied(link: Link): void;
  /** Too much waits of it and its neighbours. */
  overflown(link: Link): void;
};

const TURN_MS = 2; // the delay of one connection by the others
const QUEUED_BYTES_MAX = 16 * 1024 * 1024; // of all links: beyond it, links of hosts with more than their share are ended
const SHARES_MIN = 8; // so that one host alone never has all
const MESSAGE_BYTES = 256; // what a message costs beside its bytes
const LONG_BYTES = 64 * 1024; // an index: it took more than one read to come, and is not queued for the sake of a turn

type Queued = { readonly messages: Buffer[]; last: (() => void) | null };

export function createInbox<Link extends { readonly host: string }>(
  options: InboxOptions<Link>,
): Inbox<Link> {
  /** In the order of their turns. */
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
    // A link with more messages goes to the end, where this loop finds it again.
    for (const [link, own] of queued) {
      if (own.last === null && !options.isReady(link)) continue;
      if (!hasTime()) return plan();
      const message = own.messages.shift();
      assert(message !== undefined, "a link in the queue has a message");
      count(link, -costOf(message));
      queued.delete(link);
      queued.set(link, own);
      options.look(link, message);
      if (own.messages.length > 0) continue;
      queued.delete(link);
      if (own.last === null) options.emptied(link);
      else own.last();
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
        return options.look(link, message);
      if (own === undefined) queued.set(link, { messages: [message], last: null });
      else own.messages.push(message);
      const ofHost = count(link, costOf(message));
      const share = QUEUED_BYTES_MAX / Math.max(SHARES_MIN, hosts.size);
      if (bytes > QUEUED_BYTES_MAX && ofHost > share) return options.overflown(link);
      plan();
    },
    has: (link) => queued.has(link),
    goOn: plan,
    finish(link, last) {
      const own = queued.get(link);
      if (own !== undefined && bytes <= QUEUED_BYTES_MAX / 2) {
        own.last = last;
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
