/** Drives the kernel's peer list with a timer and a DNS resolver, and reports changes to the resolved addresses. */
import type { MonoMs } from "../../../kernel/core/model/ids.ts";
import {
  forceResolveAll,
  createPeerList,
  dueNames,
  recordResolution,
  takePeerListUpdate,
  type PeerListUpdate,
  setPeerNames,
} from "../../../kernel/gossip/peer-list.ts";
import type { PeerEntry } from "../config/peers-file.ts";
import type { HostResolver } from "../../net/dns/host-lookup.ts";

const TICK_MS = 2_000; // Names expire only after minutes, so faster ticks would waste CPU.
const BATCH_DELAY_MS = 250; // Batches the results of several lookups into one update.

export type PeerWatch = {
  /** Replaces the list with the current entries of `peers.txt`. */
  replace(entries: readonly PeerEntry[]): void;
  close(): void;
};

export type PeerWatchOptions = {
  readonly names: HostResolver;
  /** This server's port, which is the default for entries without a port. */
  readonly port: number;
  readonly resolved: (update: PeerListUpdate) => void;
  readonly mono: () => number;
};

export function createPeerWatch(options: PeerWatchOptions): PeerWatch {
  const list = createPeerList();
  const now = () => options.mono() as MonoMs;

  let batchTimer: NodeJS.Timeout | null = null;
  let version = options.names.version();

  function tick(): void {
    if (batchTimer !== null) clearTimeout(batchTimer);
    batchTimer = null;
    if (options.names.version() !== version) forceResolveAll(list);
    version = options.names.version();
    for (const { text, name } of dueNames(list, now())) {
      options.names.resolve(name, (addresses) => {
        recordResolution(list, text, addresses, now());
        batchTimer ??= setTimeout(tick, BATCH_DELAY_MS).unref();
      });
    }
    const update = takePeerListUpdate(list, now());
    if (update !== null) options.resolved(update);
  }

  const timer = setInterval(tick, TICK_MS);
  timer.unref();

  return {
    replace(entries) {
      setPeerNames(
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
      if (batchTimer !== null) clearTimeout(batchTimer);
    },
  };
}
