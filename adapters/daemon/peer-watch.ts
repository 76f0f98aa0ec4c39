/** Drives the kernel's peer list with a timer and a DNS resolver, and reports changes to the resolved addresses. */
import type { MonoMs } from "../../kernel/ids.ts";
import {
  askAgain,
  createPeerList,
  dueNames,
  learned,
  newsOf,
  type PeerNews,
  setNames,
} from "../../kernel/peer-list.ts";
import type { PeerEntry } from "../config/peers-file.ts";
import type { SystemNames } from "../net/names.ts";

const TICK_MS = 2_000; // Names expire only after minutes, so faster ticks would waste CPU.
const SOON_MS = 250; // Batches the results of several lookups into one update.

export type PeerWatch = {
  /** Replaces the list with the current entries of `peers.txt`. */
  replace(entries: readonly PeerEntry[]): void;
  close(): void;
};

export type PeerWatchOptions = {
  readonly names: SystemNames;
  /** This server's port, which is the default for entries without a port. */
  readonly port: number;
  readonly resolved: (news: PeerNews) => void;
  readonly mono: () => number;
};

export function createPeerWatch(options: PeerWatchOptions): PeerWatch {
  const list = createPeerList();
  const now = () => options.mono() as MonoMs;

  let soon: NodeJS.Timeout | null = null;
  let version = options.names.version();

  function tick(): void {
    if (soon !== null) clearTimeout(soon);
    soon = null;
    if (options.names.version() !== version) askAgain(list);
    version = options.names.version();
    for (const { text, name } of dueNames(list, now())) {
      options.names.resolve(name, (addresses) => {
        learned(list, text, addresses, now());
        soon ??= setTimeout(tick, SOON_MS).unref();
      });
    }
    const news = newsOf(list, now());
    if (news !== null) options.resolved(news);
  }

  const timer = setInterval(tick, TICK_MS);
  timer.unref();

  return {
    replace(entries) {
      setNames(
        list,
        entries.map(({ text, host, port }) => ({
          text,
          name: `${host.includes(":") ? `[${host}]` : host}:${port ?? options.port}`,
        })),
        now(),
      );
      tick();
    },
    close() {
      clearInterval(timer);
      if (soon !== null) clearTimeout(soon);
    },
  };
}
