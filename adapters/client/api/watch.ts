/** The library's `watch`. The loops of a cluster share one watcher, and with it one connection to each server in use. */
import { recordWatchSource } from "../../../kernel/client/pool/server-memory.ts";
import { ClusterWatcher } from "../read/cluster-watcher.ts";
import { watchPath } from "../read/watch-path.ts";
import { pathArgument } from "./arguments.ts";
import type { Call } from "./call.ts";
import type * as api from "./declarations.d.ts";
import { unwrap } from "./error.ts";
import { recordOf } from "./records.ts";

/** An iterator that the program has abandoned between two versions keeps the process alive for this long. */
const IDLE_MS = 2_000;

/** The connections belong to a call of their own, which ends with the last loop. */
type SharedWatcher = { readonly call: Call; readonly watcher: ClusterWatcher; loops: number };

/** @param fallbacks receives the server to which each loop has failed over */
export function createWatchMethod(
  begin: (options: api.WatchOptions) => Call,
  fallbacks: Map<Call, string>,
): api.Cluster["watch"] {
  let current: SharedWatcher | null = null;

  /** Returns the shared watcher, and holds it until the loop's call ends. */
  function acquire(loop: Call): SharedWatcher {
    if (current === null || current.call.settings.access.signal.aborted) {
      const call = begin({});
      current = { call, watcher: new ClusterWatcher(call.settings, IDLE_MS), loops: 0 };
    }
    const shared = current;
    shared.loops += 1;
    loop.settings.access.signal.addEventListener("abort", () => {
      fallbacks.delete(loop);
      if (--shared.loops === 0) shared.call.end();
    });
    return shared;
  }

  async function* watch(
    pathText: string,
    options: api.WatchOptions,
    onCall: (call: Call) => void,
  ): ReturnType<api.Cluster["watch"]> {
    const path = pathArgument(pathText);
    const call = begin(options);
    const { signal } = call.settings.access;
    onCall(call);
    if (signal.aborted) return;
    const shared = acquire(call);
    const wanted = { path, onlyNew: options.onlyNew ?? false, reportsResigning: true };
    try {
      for await (const found of watchPath(shared.watcher, wanted, call.reporter, signal)) {
        if (signal.aborted) break;
        const { image, old, signed, source, annotations } = unwrap(found);
        recordWatchSource(call.settings.access.pool.memory, path, source.address);
        if (source.isFallback) fallbacks.set(call, source.address);
        else fallbacks.delete(call);
        // The loops of a path receive the same annotations, and each may modify its result.
        const record = recordOf({
          ...annotations,
          ...(annotations.meta && { meta: { ...annotations.meta } }),
        });
        yield { path, image, oldImage: old, signed: signed === 0 ? null : new Date(signed), ...record };
      }
    } catch (error) {
      throw shared.call.toError(error);
    } finally {
      call.end();
    }
    call.throwIfFailed();
  }

  return (path, options = {}) => {
    let call: Call | undefined;
    const versions = watch(path, options, (started) => (call = started));
    // A generator queues `return` and `throw` behind a pending `next`, which on a quiet path would never end.
    const afterEnding =
      <Value, Result>(method: (value: Value) => Result) =>
      (value: Value): Result => {
        call?.end();
        return method(value);
      };
    versions.return = afterEnding(versions.return.bind(versions));
    versions.throw = afterEnding(versions.throw.bind(versions));
    return versions;
  };
}
