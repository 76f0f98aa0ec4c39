/** Asks other servers which of their base directories a user may read. See `kernel/server/cluster/auth/remote-authorisation.ts`. */
import type { Address } from "../../../kernel/core/model/ids.ts";
import { parseJsonPage } from "../../../kernel/boundary/status/status-page-parser.ts";
import { BoundedMap } from "../../process/bounded-map.ts";
import type { HttpPort } from "../../runtime/ports.ts";

/**
 * How long to wait for other servers, given that the client waits only two seconds for its page. A response that
 * arrives later is cached for the client's next request.
 */
const WAIT_MS = 1_000;
/**
 * How long another server's response is cached. A user whose key was revoked there can still see its directory names
 * for this long.
 */
const FRESH_MS = 5_000;
const CACHED_RESPONSES_MAX = 1_000;

export type RemoteAccessQuery = (
  query: { readonly addresses: readonly Address[]; readonly target: string },
  done: (keys: readonly string[]) => void,
) => void;

type CachedResponse = { readonly at: number; readonly keys: Promise<readonly string[]> };

export function createRemoteAccessQuery(pages: HttpPort, mono: () => number): RemoteAccessQuery {
  const cache = new BoundedMap<CachedResponse>(CACHED_RESPONSES_MAX);

  function queryPeer(address: Address, target: string): Promise<readonly string[]> {
    const name = `${address} ${target}`;
    const known = cache.get(name);
    if (known !== undefined && mono() - known.at < FRESH_MS) return known.keys;
    const keys = new Promise<readonly string[]>((done) => {
      pages.get(address, target, (body) => done(parseDirectoryKeys(body)));
    });
    cache.set(name, { at: mono(), keys });
    return keys;
  }

  return ({ addresses, target }, done) => {
    let timer: NodeJS.Timeout | undefined;
    const timeout = new Promise<readonly string[]>((end) => {
      timer = setTimeout(end, WAIT_MS, []).unref();
    });
    void Promise.all(addresses.map((address) => Promise.race([queryPeer(address, target), timeout]))).then(
      (all) => {
        clearTimeout(timer);
        done([...new Set(all.flat())]);
      },
    );
  };
}

function parseDirectoryKeys(body: Uint8Array | null): readonly string[] {
  const keys: unknown = parseJsonPage(body)?.["directories"];
  // Drop names with unpaired surrogates, which cannot be encoded in a URL.
  return Array.isArray(keys) ? keys.filter((key) => typeof key === "string" && !/\p{Cs}/u.test(key)) : [];
}
