/** Fetches status pages and resolves names through the connection pool, for callers that are not state machines. */
import type { Effect } from "../../../kernel/boundary/effect.ts";
import type { Event } from "../../../kernel/boundary/event.ts";
import type { Address, OpId } from "../../../kernel/core/model/ids.ts";
import { type JsonPage, parseJsonPage } from "../../../kernel/boundary/status/status-page-parser.ts";
import { pageRouteOf, type SurveyedServer } from "../../../kernel/client/survey/survey.ts";
import type { PoolLease } from "../../runtime/pool-driver.ts";
import type { ClusterAccess } from "./cluster-access.ts";
import type { PageOptions } from "./pool-lease.ts";

/** The pool does not keep the process alive, so a timer does while a request is in flight. */
const KEEP_ALIVE_MS = 60_000;

export type StatusClient = {
  readonly resolve: (name: string) => Promise<readonly Address[]>;
  /** Fetches a JSON endpoint. Resolves to null if the server does not respond or has no such endpoint. */
  readonly get: (address: Address, target: string) => Promise<JsonPage | null>;
  /** Fetches a page directly or through the server's relay. An older relay rejects a page that it does not know. */
  readonly getFrom: (server: SurveyedServer, page: string) => Promise<JsonPage | null>;
};

export function createStatusClient(access: ClusterAccess, options: PageOptions = {}): StatusClient {
  const { signal } = access;
  const waiting = new Map<OpId, (event: Event | null) => void>();
  let lease: PoolLease | null = null;
  let keepAlive: NodeJS.Timeout | undefined;
  let nextOp = 1;

  /** The lease ends with the last request, because callers do not close a status client. */
  function complete(op: OpId, event: Event | null): void {
    waiting.get(op)?.(event);
    if (!waiting.delete(op) || waiting.size > 0) return;
    signal.removeEventListener("abort", abort);
    clearInterval(keepAlive);
    lease?.end();
    lease = null;
  }

  function abort(): void {
    for (const op of waiting.keys()) complete(op, null);
  }

  async function request(effectOf: (op: OpId) => Effect): Promise<Event | null> {
    const { leasePool } = await import("./pool-lease.ts");
    if (signal.aborted) return null;
    if (lease === null) {
      signal.addEventListener("abort", abort);
      keepAlive = setInterval(() => {}, KEEP_ALIVE_MS);
    }
    const own = (lease ??= leasePool(access, (event) => "op" in event && complete(event.op, event), options));
    return new Promise((done) => {
      const op = nextOp++ as OpId;
      waiting.set(op, done);
      own.submit([effectOf(op)]);
    });
  }

  const get: StatusClient["get"] = async (address, path) => {
    const event = await request((op) => ({ kind: "http_get", op, address, path }));
    return event?.kind === "http_got" ? parseJsonPage(event.body) : null;
  };
  return {
    async resolve(name) {
      const event = await request((op) => ({ kind: "resolve", op, name }));
      return event?.kind === "resolved" ? event.addresses : [];
    },
    get,
    async getFrom(server, page) {
      const {
        request: { address, target },
        unwrap,
      } = pageRouteOf(server, page);
      return unwrap(await get(address, target));
    },
  };
}

const CONCURRENT_REQUESTS_MAX = 16;

export async function mapConcurrently<Item, Value>(
  items: readonly Item[],
  compute: (item: Item) => Promise<Value>,
  limit = CONCURRENT_REQUESTS_MAX,
): Promise<readonly Value[]> {
  const values: Value[] = [];
  const queue = items.entries();
  const work = async (): Promise<void> => {
    for (const [at, item] of queue) values[at] = await compute(item);
  };
  await Promise.all(Array.from({ length: limit }, work));
  return values;
}
