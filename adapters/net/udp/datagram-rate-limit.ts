/**
 * Rate-limits datagrams from unlisted hosts. We reject them anyway, but reading each one costs ten microseconds, so a
 * flood would use half a core. Once the limit is reached, a socket filter makes Linux drop them for the rest of the
 * second, while datagrams from peers still arrive.
 */
import type { Socket } from "node:dgram";
import type { Address } from "../../../kernel/core/model/ids.ts";
import { buildSourceFilter } from "./bpf-filter.ts";
import { descriptorOf } from "../tcp/socket-internals.ts";
import { attachFilter, detachFilter, ErrnoError } from "../../process/libc.ts";

const UNLISTED_DATAGRAMS_MAX = 2_000; // Per window. Even a large cluster that lists us by mistake sends fewer.
const WINDOW_MS = 1_000;

/** Starts rate-limiting `socket`. `peers` returns the addresses that are exempt. */
export function limitUnlistedDatagrams(socket: Socket, peers: () => ReadonlySet<Address>) {
  let count = 0;
  let isFiltered = false;
  let windowTimer: NodeJS.Timeout | undefined;

  function installFilter(): void {
    const fd = descriptorOf(socket);
    const program = buildSourceFilter(peers());
    if (fd !== null && program !== null) isFiltered = trySystemCall(() => attachFilter(fd, program));
  }
  function scheduleWindowEnd(): void {
    windowTimer = setTimeout(resetWindow, WINDOW_MS).unref();
  }
  function resetWindow(): void {
    count = 0;
    const fd = descriptorOf(socket);
    if (isFiltered && fd !== null) isFiltered = !trySystemCall(() => detachFilter(fd));
    if (isFiltered) scheduleWindowEnd(); // Retry on a timer, since no unlisted datagram can start the next window.
  }

  return {
    /** Counts a received datagram. */
    onDatagram(from: Address): void {
      if (peers().has(from)) return;
      count += 1;
      if (count === 1) scheduleWindowEnd();
      if (count === UNLISTED_DATAGRAMS_MAX) installFilter();
    },
    close: () => clearTimeout(windowTimer),
  };
}

/** Returns false if the system call fails, for example with ENOMEM. Without a filter, we simply read all datagrams. */
function trySystemCall(call: () => void): boolean {
  try {
    call();
    return true;
  } catch (error) {
    if (error instanceof ErrnoError) return false;
    throw error;
  }
}
