/** Builds the object that `connect` returns. Each method checks its arguments and runs as one `Call`. */
import { setImmediate } from "node:timers/promises";
import type { VPath } from "../../../kernel/core/model/ids.ts";
import { parseDestination } from "../input/paths.ts";
import { Call } from "./call.ts";
import {
  checkOptions,
  directoryArgument,
  editsArgument,
  fileArgument,
  outputArgument,
  pathArgument,
  sourceArgument,
  usageError,
} from "./arguments.ts";
import { deploySource, promoteVersion, releaseVersion, updateFile } from "./writes.ts";
import { listEntries, readDiff, readFile, readHistory, readStatus } from "./reads.ts";
import { approve, deletePath, readLogEntries } from "./records.ts";
import { loadConfiguration } from "./configuration.ts";
import { downloadVersion } from "./get.ts";
import { patchFiles } from "./patch.ts";
import { PathQueues } from "./path-queues.ts";
import { createWatchMethod } from "./watch.ts";
import type * as api from "./declarations.d.ts";

/** Starts a call on a cluster, for `promote` on another one. */
const callStarters = new WeakMap<api.Cluster, (options: api.CallOptions) => Call>();

export const connect: typeof api.connect = async (connectOptions) => {
  const configuration = await loadConfiguration(connectOptions);
  const closing = new AbortController();
  const queues = new PathQueues();
  /** The server to which each `watch` loop has failed over. Other calls use it too, so that the loop can read the versions that it yields. */
  const fallbacks = new Map<Call, string>();

  function begin(method: Parameters<typeof checkOptions>[0], options: api.WriteOptions): Call {
    checkOptions(method, options);
    const entryPoints = [...configuration.entryPoints, ...new Set(fallbacks.values())];
    return new Call({ ...configuration, entryPoints }, closing.signal, options);
  }

  function inTurn<Options extends api.WriteOptions & api.DryRunOptions, Value>(
    method: Parameters<typeof begin>[0],
    path: VPath,
    given: Options,
    work: (call: Call, options: Options, queuedMs: number) => Promise<Value>,
  ): Promise<Value> {
    checkOptions(method, given);
    const options = { ...given }; // The caller may reuse its object while the call waits.
    const call = begin(method, options);
    const start = (queuedMs: number): Promise<Value> => work(call, options, queuedMs);
    return options.dryRun === true ? call.run(() => start(0)) : queues.run(path, call, start);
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
    return inTurn("update", target.path, options, (call, options, queuedMs) =>
      updateFile(call, target, change, options, queuedMs),
    );
  }

  async function read(path: string, file: string, options: api.ReadOptions = {}): Promise<api.Content> {
    return begin("read", options).run((call) =>
      readFile(call, pathArgument(path), fileArgument(file), options),
    );
  }

  async function close(): Promise<void> {
    closing.abort();
    await setImmediate(); // The interrupted calls release their connections.
    configuration.pool.closeIdle();
    await configuration.pool.awaitLookups();
    // A destroyed socket releases its descriptor at the end of an iteration of the event loop.
    await setImmediate().then(setImmediate);
  }

  async function promote(
    from: string,
    to: string,
    options: api.PromoteOptions = {},
  ): Promise<api.Deployment> {
    const paths = { from: pathArgument(from), to: pathArgument(to, parseDestination) };
    return begin("promote", options).run(async (call) => {
      const beginAtSource = callStarters.get(options.source ?? cluster);
      if (beginAtSource === undefined)
        throw usageError("the option source of promote must be a cluster that connect has returned");
      const source = beginAtSource({ signal: call.settings.access.signal, timeoutMs: options.timeoutMs });
      return promoteVersion(call, source, paths, options).finally(source.end);
    });
  }

  const cluster: api.Cluster = {
    async deploy(pathText, source, options = {}) {
      const { project } = configuration;
      const path = pathArgument(pathText ?? project?.destination, parseDestination);
      const content = sourceArgument(source ?? { directory: project?.source });
      return begin("deploy", options).run((call) => deploySource(call, path, content, options));
    },
    update,
    async patch(pathText, given, options = {}) {
      const path = pathArgument(pathText, parseDestination);
      const edits = typeof given === "function" ? given : editsArgument(given);
      return inTurn("patch", path, options, (call, options, queuedMs) =>
        patchFiles(call, path, edits, options, queuedMs),
      );
    },
    rollback: async (path, options = {}) =>
      begin("rollback", options).run((call) => releaseVersion(call, "rollback", pathArgument(path), options)),
    stopRollout: async (path, options = {}) =>
      begin("stopRollout", options).run((call) => releaseVersion(call, "stop", pathArgument(path), options)),
    retryRollout: async (path, options = {}) =>
      begin("retryRollout", options).run((call) =>
        releaseVersion(call, "retry", pathArgument(path), options),
      ),
    promote,
    delete: async (path, options = {}) =>
      begin("delete", options).run((call) => deletePath(call, pathArgument(path), options)),
    approve: async (path, images, options = {}) =>
      begin("approve", options).run((call) => approve(call, pathArgument(path), images, options)),
    log: async (path, options = {}) =>
      begin("log", options).run((call) => readLogEntries(call, directoryArgument(path), options)),
    get: async (path, directory, options = {}) =>
      begin("get", options).run((call) =>
        downloadVersion(call, pathArgument(path), outputArgument(directory), options),
      ),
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
