/**
 * Rate-limits datagrams from unlisted hosts. We reject them anyway, but reading each one costs ten microseconds, so a
 * flood would use half a core. Once the limit is reached, a socket filter makes Linux drop them for the rest of the
 * second, while datagrams from peers still arrive.
 */
import type { Socket } from "node:dgram";
import type { Address } from "../../kernel/ids.ts";
import { filterOf } from "./datagram-filter.ts";
import { descriptorOf } from "./descriptor.ts";
import { attachFilter, detachFilter, ErrnoError } from "../disk/libc.ts";

const STRANGERS_MAX = 2_000; // Per window. Even a large cluster that lists us by mistake sends fewer.
const WINDOW_MS = 1_000;

export type StrangerLimit = {
  /** Counts a received datagram. */
  onDatagram(from: Address): void;
  close(): void;
};

/** Starts rate-limiting `socket`. `peers` returns the addresses that are exempt. */
export function limitStrangers(socket: Socket, peers: () => ReadonlySet<Address>): StrangerLimit {
  let count = 0;
  let isFiltered = false;
  let end: NodeJS.Timeout | undefined;

  function filter(): void {
    const fd = descriptorOf(socket);
    const program = filterOf(peers());
    if (fd !== null && program !== null) isFiltered = isDone(() => attachFilter(fd, program));
  }
  function wait(): void {
    end = setTimeout(begin, WINDOW_MS).unref();
  }
  function begin(): void {
    count = 0;
    const fd = descriptorOf(socket);
    if (isFiltered && fd !== null) isFiltered = !isDone(() => detachFilter(fd));
    if (isFiltered) wait(); // Retry on a timer, since no unlisted datagram can start the next window.
  }

  return {
    onDatagram(from) {
      if (peers().has(from)) return;
      count += 1;
      if (count === 1) wait();
      if (count === STRANGERS_MAX) filter();
    },
    close: () => clearTimeout(end),
  };
}

/** Returns false if the system call fails, for example with ENOMEM. Without a filter, we simply read all datagrams. */
function isDone(call: () => void): boolean {
  try {
    call();
    return true;
  } catch (error) {
    if (error instanceof ErrnoError) return false;
    throw error;
  }
}
