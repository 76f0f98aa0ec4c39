/**
 * Polls the local cantal monitoring agent for peers, as an alternative to `peers.txt`. A cantal that has just restarted
 * knows no peers yet, so we keep the peers that it listed earlier for ten minutes. A failed request leaves the peer
 * list unchanged.
 */
import { problemOf } from "../../../kernel/boundary/status/problem-codes/catalog.ts";
import type { NameResolutionError } from "../../../kernel/boundary/event.ts";
import type { Address, MonoMs } from "../../../kernel/core/model/ids.ts";
import {
  type AddressExpiryMap,
  unexpiredAddresses,
  type PeerListUpdate,
  mergeResolvedAddresses,
} from "../../../kernel/gossip/peer-list.ts";
import { parseCantalPeers } from "../config/cantal-peers.ts";
import { PEER_ENTRIES_MAX } from "../config/peers-file.ts";
import type { HttpPort } from "../../runtime/ports.ts";

const POLL_INTERVAL_MS = 5_000; // The same interval as in 0.6.12.
const FAILED_POLLS_MAX = 3; // Consecutive failed polls before we report a problem.
const CANTAL_ADDRESS = "127.0.0.1:22682" as Address;
const PATH = "/all_peers.json";

export type CantalWatchOptions = {
  readonly pages: HttpPort;
  /** This server's port. Peers are assumed to listen on the same port. */
  readonly port: number;
  readonly resolved: (update: PeerListUpdate) => void;
  readonly mono: () => number;
  readonly cantal?: Address;
};

export function createCantalWatch(options: CantalWatchOptions): { close(): void } {
  const cantal = options.cantal ?? CANTAL_ADDRESS;
  const addresses: AddressExpiryMap = new Map();
  let names: ReadonlyMap<Address, string> = new Map();
  let lastReported = "";
  let failedPolls = 0;
  let omitted = 0;
  let closed = false;

  function poll(): void {
    options.pages.get(cantal, PATH, (body) => {
      if (closed) return;
      const now = options.mono() as MonoMs;
      const found = body === null ? null : parseCantalPeers(body, options.port);
      failedPolls = found === null ? failedPolls + 1 : 0;
      if (found !== null) {
        const named = found.map(({ address, name }) => [address, name] as const);
        names = new Map([...[...names].filter(([address]) => addresses.has(address)), ...named]);
        omitted = mergeResolvedAddresses(addresses, [...new Map(named).keys()], now, PEER_ENTRIES_MAX);
      }
      const peers = unexpiredAddresses(addresses, now).map(([address, hasLeft]) => {
        const name = names.get(address) ?? address;
        return hasLeft ? ({ address, name, left: true } as const) : { address, name };
      });
      const listsNoPeers = peers.length > 0 && peers.every(({ left }) => left === true);
      const update = { peers, troubles: currentProblems(listsNoPeers) };
      const text = JSON.stringify(update);
      if (text === lastReported || (lastReported === "" && found === null && update.troubles.length === 0))
        return;
      lastReported = text;
      options.resolved(update);
    });
  }

  function currentProblems(listsNoPeers: boolean): readonly NameResolutionError[] {
    const messages = [
      ...(failedPolls >= FAILED_POLLS_MAX
        ? [`no response from ${cantal}: check that Cantal is running; the previous peers stay active`]
        : []),
      ...(listsNoPeers
        ? ["Cantal no longer lists any peers: the previous peers stay active for ten minutes"]
        : []),
      ...(omitted > 0 ? [`Cantal lists ${omitted} more peers than the server can use`] : []),
    ];
    return messages.length === 0
      ? []
      : [{ name: "cantal", ...problemOf("cantal_failed", { detail: messages.join("; ") }) }];
  }

  const timer = setInterval(poll, POLL_INTERVAL_MS);
  timer.unref();
  poll();
  return {
    close() {
      closed = true;
      clearInterval(timer);
    },
  };
}
