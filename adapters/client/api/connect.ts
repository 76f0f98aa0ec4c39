/** Builds the object that `connect` returns. Each method checks its arguments and runs as one `Call`. */
import { setImmediate } from "node:timers/promises";
import type { VPath } from "../../../kernel/core/model/ids.ts";
import { parseDestination } from "../input/paths.ts";
import { Call } from "./call.ts";
import { checkOptions, directoryArgument, fileArgument, pathArgument, usageError } from "./arguments.ts";
import { deploySource, promoteVersion, rollBack, updateFile } from "./writes.ts";
import { listEntries, readDiff, readFile, readHistory, readStatus } from "./reads.ts";
import { approve, deletePath, readLogEntries } from "./records.ts";
import { loadConfiguration } from "./configuration.ts";
import { createWatchMethod } from "./watch.ts";
import type * as api from "./declarations.d.ts";

/** Starts a call on a cluster, for `promote` on another one. */
const callStarters = new WeakMap<api.Cluster, (options: api.CallOptions) => Call>();

export const connect: typeof api.connect = async (connectOptions) => {
  const configuration = await loadConfiguration(connectOptions);
  const closing = new AbortController();
  /** For each path, a promise that resolves when its updates have ended. They take turns, because all but one would lose and repeat. */
  const updates = new Map<VPath, Promise<unknown>>();
  /** The server to which each `watch` loop has failed over. Other calls use it too, so that the loop can read the versions that it yields. */
  const fallbacks = new Map<Call, string>();

  function begin(method: Parameters<typeof checkOptions>[0], options: api.WriteOptions): Call {
    checkOptions(method, options);
    const entryPoints = [...configuration.entryPoints, ...new Set(fallbacks.values())];
    return new Call({ ...configuration, entryPoints }, closing.signal, options);
  }

  async function update(
    pathText: string,
    fileText: string,
    change: api.Change<never>,
    options: api.UpdateOptions = {},
  ): Promise<api.Update> {
    const target = { path: pathArgument(pathText, parseDestination), file: fileArgument(fileText) };
    if (typeof change !== "function")
      throw usageError("the change must be a function that returns the new content");
    const earlier = updates.get(target.path);
    const result = begin("update", options).run(async (call) => {
      await earlier;
      return updateFile(call, target, change, options);
    });
    const last: Promise<unknown> = Promise.allSettled([earlier, result]).then(
      () => updates.get(target.path) === last && updates.delete(target.path),
    );
    updates.set(target.path, last);
    return result;
  }

  async function read(path: string, file: string, options: api.ReadOptions = {}): Promise<api.Content> {
    return begin("read", options).run((call) =>
      readFile(call, pathArgument(path), fileArgument(file), options),
    );
  }

  async function close(): Promise<void> {
    closing.abort();
    configuration.pool.closeIdle();
    // A destroyed socket releases its descriptor at the end of an iteration of the event loop.
    await setImmediate().then(setImmediate);
  }

  async function promote(
    from: string,
    to: string,
    options: api.PromoteOptions = {},
  ): Promise<api.Deployment> {
    return begin("promote", options).run(async (call) => {
      const paths = { from: pathArgument(from), to: pathArgument(to, parseDestination) };
      const beginAtSource = callStarters.get(options.source ?? cluster);
      if (beginAtSource === undefined)
        throw usageError("the option source of promote must be a cluster that connect has returned");
      const source = beginAtSource({ signal: call.settings.access.signal, timeoutMs: options.timeoutMs });
      return promoteVersion(call, source, paths, options).finally(source.end);
    });
  }

  const cluster: api.Cluster = {
    deploy: async (path, source, options = {}) =>
      begin("deploy", options).run((call) => deploySource(call, path, source, options)),
    update,
    rollback: async (path, options = {}) =>
      begin("rollback", options).run((call) => rollBack(call, pathArgument(path), options)),
    promote,
    delete: async (path, options = {}) =>
      begin("delete", options).run((call) => deletePath(call, pathArgument(path), options)),
    approve: async (path, images, options = {}) =>
      begin("approve", options).run((call) => approve(call, pathArgument(path), images, options)),
    log: async (path, options = {}) =>
      begin("log", options).run((call) => readLogEntries(call, directoryArgument(path), options)),
    read: read as api.Cluster["read"],
    list: async (path, options = {}) =>
      begin("list", options).run((call) => listEntries(call, pathArgument(path), options)),
    watch: createWatchMethod((options) => begin("watch", options), fallbacks),
    status: async (path, options = {}) => begin("status", options).run((call) => readStatus(call, path)),
    history: async (path, options = {}) =>
      begin("history", options).run((call) => readHistory(call, pathArgument(path))),
    diff: async (path, options = {}) =>
      begin("diff", options).run((call) => readDiff(call, pathArgument(path), options)),
    close,
    [Symbol.asyncDispose]: close,
  };
  callStarters.set(cluster, (options) => begin("history", options));
  return cluster;
};
