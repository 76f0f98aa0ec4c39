/**
 * Polls the local cantal monitoring agent for peers, as an alternative to `peers.txt`. A cantal that has just restarted
 * knows no peers yet, so we keep the peers that it listed earlier for ten minutes. A failed request leaves the peer
 * list unchanged.
 */
import type { NameTrouble } from "../../kernel/event.ts";
import type { Address, MonoMs } from "../../kernel/ids.ts";
import { type Lasting, lastingAt, type PeerNews, remember } from "../../kernel/peer-list.ts";
import { parseCantalPeers } from "../config/cantal.ts";
import { PEER_ENTRIES_MAX } from "../config/peers-file.ts";
import type { Pages } from "../port.ts";

const AGAIN_MS = 5_000; // The same interval as in 0.6.12.
const SILENT_MAX = 3; // Consecutive failed polls before we report a problem.
const CANTAL = "127.0.0.1:22682" as Address;
const PATH = "/all_peers.json";

export type CantalWatchOptions = {
  readonly pages: Pages;
  /** This server's port. Peers are assumed to listen on the same port. */
  readonly port: number;
  readonly resolved: (news: PeerNews) => void;
  readonly mono: () => number;
  readonly cantal?: Address;
};

export function createCantalWatch(options: CantalWatchOptions): { close(): void } {
  const cantal = options.cantal ?? CANTAL;
  const addresses: Lasting = new Map();
  let names: ReadonlyMap<Address, string> = new Map();
  let told = "";
  let unanswered = 0;
  let leftOut = 0;
  let closed = false;

  function ask(): void {
    options.pages.get(cantal, PATH, (body) => {
      if (closed) return;
      const now = options.mono() as MonoMs;
      const found = body === null ? null : parseCantalPeers(body, options.port);
      unanswered = found === null ? unanswered + 1 : 0;
      if (found !== null) {
        const named = found.map(({ address, name }) => [address, name] as const);
        names = new Map([...[...names].filter(([address]) => addresses.has(address)), ...named]);
        leftOut = remember(addresses, [...new Map(named).keys()], now, PEER_ENTRIES_MAX);
      }
      const peers = lastingAt(addresses, now).map(([address, isLeft]) => {
        const name = names.get(address) ?? address;
        return isLeft ? ({ address, name, left: true } as const) : { address, name };
      });
      const knowsNobody = peers.length > 0 && peers.every(({ left }) => left === true);
      const news = { peers, troubles: troubles(knowsNobody) };
      const text = JSON.stringify(news);
      if (text === told || (told === "" && found === null && news.troubles.length === 0)) return;
      told = text;
      options.resolved(news);
    });
  }

  function troubles(knowsNobody: boolean): readonly NameTrouble[] {
    const whats = [
      ...(unanswered >= SILENT_MAX
        ? [`no response from ${cantal}: check that Cantal is running; the previous peers stay active`]
        : []),
      ...(knowsNobody
        ? ["Cantal no longer lists any peers: the previous peers stay active for ten minutes"]
        : []),
      ...(leftOut > 0 ? [`Cantal lists ${leftOut} more peers than the server can use`] : []),
    ];
    return whats.length === 0 ? [] : [{ name: "cantal", what: whats.join("; ") }];
  }

  const timer = setInterval(ask, AGAIN_MS);
  timer.unref();
  ask();
  return {
    close() {
      closed = true;
      clearInterval(timer);
    },
  };
}
