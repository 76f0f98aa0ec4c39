/**
 * A program that changes a 1 kB JSON document in Ciruela or etcd, and prints its `FlagTimes` as JSON. It is a process of its
 * own, because the benchmark's process collects the servers' logs. Its argument is a `FlagWorkload` as JSON.
 */
import { Agent, type IncomingMessage, request } from "node:http";
import { createRequire } from "node:module";
import { json } from "node:stream/consumers";
import { setTimeout as sleep } from "node:timers/promises";
import type * as api from "../../../adapters/client/api/declarations.d.ts";
import { median } from "../results.ts";

export type FlagWorkload = {
  /** The URL of an etcd server, or the options for a Ciruela cluster. */
  readonly target: string | api.ConnectOptions;
  readonly scale: number;
  /** The number of documents over which the changes in a row are spread. */
  readonly documents: number;
};
/** In milliseconds. */
export type FlagTimes = Readonly<Record<"change" | "watch" | "series" | "concurrent", number>>;

type FlagStore = {
  create(name: string): Promise<unknown>;
  read(name: string): Promise<string>;
  change(name: string): Promise<unknown>;
  /** Yields once when the watch is established, and then for each change. */
  watch(name: string): Promise<AsyncIterable<unknown>>;
};

const [SERIES_CHANGES, TIMED_CHANGES, WATCHED_CHANGES, CONCURRENT_CALLS] = [150, 30, 11, 16];
/** Watched changes are unevenly spaced, so that they cannot stay in step with a timer. */
const WATCH_GAP_MS = 130;
const FILE = "flags.json";

const documentOf = (count: number): string => JSON.stringify({ count, padding: "x".repeat(1_000) });
const countOf = (text: string): number => (JSON.parse(text) as { count: number }).count;
const increment = (text: string): string => documentOf(countOf(text) + 1);

async function openCiruela(options: api.ConnectOptions): Promise<FlagStore> {
  const cluster = await (createRequire(import.meta.url)("ciruela") as typeof api).connect(options);
  return {
    create: (name) => cluster.deploy(`/site/${name}`, { files: { [FILE]: documentOf(0) } }),
    read: (name) => cluster.read(`/site/${name}`, FILE),
    change: (name) => cluster.update(`/site/${name}`, FILE, (old) => increment(String(old))),
    watch: (name) => Promise.resolve(cluster.watch(`/site/${name}`)),
  };
}

function openEtcd(url: string): FlagStore {
  type Entry = { readonly key: string; readonly value: string; readonly mod_revision: string };
  const agent = new Agent({ keepAlive: true });
  const post = (route: string, body: object): Promise<IncomingMessage> =>
    new Promise((resolve, reject) => {
      request(`${url}/v3/${route}`, { method: "POST", agent }, resolve)
        .on("error", reject)
        .end(JSON.stringify(body));
    });
  async function call(route: string, body: object): Promise<{ kvs: [Entry]; succeeded?: true }> {
    const response = await post(route, body);
    if (response.statusCode !== 200)
      throw new Error(`etcd responded to ${route} with ${response.statusCode}`);
    return json(response) as ReturnType<typeof call>;
  }
  const get = async (name: string): Promise<Entry> => (await call("kv/range", { key: btoa(name) })).kvs[0];
  return {
    create: (name) => call("kv/put", { key: btoa(name), value: btoa(documentOf(0)) }),
    read: async (name) => atob((await get(name)).value),
    async change(name) {
      for (;;) {
        const { key, value, mod_revision } = await get(name);
        const success = [{ request_put: { key, value: btoa(increment(atob(value))) } }];
        if ((await call("kv/txn", { compare: [{ key, target: "MOD", mod_revision }], success })).succeeded)
          return;
      }
    },
    watch: (name) => post("watch", { create_request: { key: btoa(name) } }),
  };
}

async function timed(action: () => Promise<unknown>): Promise<number> {
  const start = performance.now();
  await action();
  return performance.now() - start;
}

async function measureWatch(store: FlagStore, name: string, changes: number): Promise<number> {
  const events = (await store.watch(name))[Symbol.asyncIterator]();
  await events.next();
  const delays: number[] = [];
  for (let nth = 1; nth <= changes; nth++) {
    const event = events.next();
    await sleep(nth * WATCH_GAP_MS);
    const [delay] = await Promise.all([timed(() => event), store.change(name)]);
    delays.push(delay);
  }
  return median(delays);
}

async function measure({ target, scale, documents }: FlagWorkload): Promise<FlagTimes> {
  const store = typeof target === "string" ? openEtcd(target) : await openCiruela(target);
  const names = Array.from({ length: documents }, (_, nth) => `series${nth}`);
  for (const name of [...names, "change", "concurrent", "watch"]) await store.create(name);
  const turns = Math.ceil(SERIES_CHANGES / scale / documents);
  const series = await timed(async () => {
    for (let nth = 0; nth < turns; nth++) for (const name of names) await store.change(name);
  });
  const changes: number[] = [];
  while (changes.length < TIMED_CHANGES / scale) changes.push(await timed(() => store.change("change")));
  const concurrent = await timed(() =>
    Promise.all(Array.from({ length: CONCURRENT_CALLS }, () => store.change("concurrent"))),
  );
  for (const [name, expected] of Object.entries({ series0: turns, concurrent: CONCURRENT_CALLS })) {
    const count = countOf(await store.read(name));
    if (count !== expected) throw new Error(`the counter ${name} is ${count} after ${expected} changes`);
  }
  const watch = await measureWatch(store, "watch", Math.ceil(WATCHED_CHANGES / scale));
  return { change: median(changes), watch, series, concurrent };
}

const times = await measure(JSON.parse(process.argv[2] ?? "") as FlagWorkload);
process.stdout.write(JSON.stringify(times), () => process.exit(0));
