/** Connects a caller to its pool. Commands import this module lazily, because it loads the WebSocket package. */
import type { Effect } from "../../../kernel/boundary/effect.ts";
import type { Event } from "../../../kernel/boundary/event.ts";
import type { Features } from "../../../kernel/core/features/feature.ts";
import type { Address, OpId } from "../../../kernel/core/model/ids.ts";
import { type PageClient, createPageClient } from "../../net/http/page-client.ts";
import type { PoolLease, PoolUser } from "../../runtime/pool-driver.ts";
import type { ClusterAccess } from "./cluster-access.ts";
import { PooledSockets } from "./pooled-sockets.ts";

export type PageOptions = {
  /** Timeout for a small page. Defaults to `PAGE_TIMEOUT_MS`. */
  readonly pageMs?: number;
  /** Maximum size of a page. Defaults to the limit that applies between servers. */
  readonly bytesMax?: number;
  /** Called before the result on a timeout. Unlike a server that refuses the connection, this one may still be running. */
  readonly onTimeout?: () => void;
  /** Called before the result if a closed server knows the user's key but does not allow it to read this page. */
  readonly onForbidden?: (address: Address, path: string) => void;
};

type LeaseOptions = PageOptions & Pick<PoolUser, "awaitsPushes"> & { readonly features?: Features };

/** Lets a state machine use the pool's connections and names, until it ends the lease. */
export function leasePool(
  access: ClusterAccess,
  feed: (event: Event) => void,
  options: LeaseOptions = {},
): PoolLease {
  const { dialler, signal, pool } = access;
  const { features = pool.features, bytesMax, onTimeout, onForbidden } = options;
  const requests = new Map<OpId, Extract<Effect, { kind: "resolve" | "http_get" }>>();
  let http: PageClient | null = null;
  const observe = (event: Extract<Event, { kind: "resolved" | "http_got" }>): void => {
    const request = requests.get(event.op);
    requests.delete(event.op);
    if (event.kind === "resolved" && request?.kind === "resolve")
      access.recordHost(request.name, event.addresses);
    if (event.kind !== "http_got" || request?.kind !== "http_get") return;
    if (event.timedOut === true) onTimeout?.();
    if (event.status === 403 && dialler?.wantsTls(request.address, false) === true)
      onForbidden?.(request.address, request.path);
  };
  const sockets = pool.sockets.get(features.join()) ?? new PooledSockets(features, pool.memory);
  pool.sockets.set(features.join(), sockets);
  const lease = sockets.lease(access, {
    ...options,
    feed(event) {
      if (event.kind === "resolved" || event.kind === "http_got") observe(event);
      feed(event);
    },
    getOverHttp(address, target, timeoutMs, done) {
      const limits = bytesMax === undefined ? {} : { bytesMax };
      http ??= createPageClient({
        localHost: "0.0.0.0",
        ...limits,
        dialler,
        signal,
        idleAgents: pool.agents,
      });
      http.getWithin(timeoutMs, address, target, done);
    },
  });
  return {
    submit(effects) {
      for (const effect of effects)
        if (effect.kind === "resolve" || effect.kind === "http_get") requests.set(effect.op, effect);
      return lease.submit(effects);
    },
    end() {
      lease.end();
      pool.markUsed();
    },
  };
}
