/**
 * Opens a version of a directory, and runs a reader that fetches its blocks from the servers until the version is
 * closed.
 */
import {
  openedIndexOf,
  type VersionRank,
  type ReadErrorCode,
  type ReadResult,
} from "../../../kernel/client/read/reader.ts";
import type { VPath } from "../../../kernel/core/model/ids.ts";
import { type Result, okResult, errorResult } from "../../../kernel/core/base/result.ts";
import { type ReadSource, refineReadFailure, withSignerDetail, prepareReader } from "../read/read-image.ts";
import type { TrustPolicy } from "../trust/trusted-keys.ts";
import { acquireBlockCache } from "./cache/block-cache.ts";
import { type RequestBlocks, type BlockStore, createBlockStore } from "./block-store.ts";
import type { VersionReader } from "./version-reader.ts";

export type OpenVersionOptions = {
  /** Time limit for fetching one block from the servers. */
  readonly deadlineMs?: number;
  /**
   * The index of the version, if we already have it. The version then opens immediately, and servers are only needed
   * for blocks.
   */
  readonly text?: Uint8Array | undefined;
  /**
   * Whether to request file modification times from a server. A `VersionRank` requests them unless the server has exactly that
   * version.
   */
  readonly times?: boolean | VersionRank;
  /** Size limit of the local disk cache. If omitted, no blocks are cached on disk. */
  readonly cacheBytes?: number;
  /** Receives an exception that ends the reader after it has opened. By default, that ends the process. */
  readonly onError?: (error: unknown) => void;
};

const BLOCK_TIMEOUT_MS = 30_000;

/**
 * @param from if its `version` is set, opens that current or retained version. The image ID identifies the content, so
 *   no signature is required.
 */
export async function openVersion(
  path: VPath,
  from: ReadSource,
  trust: TrustPolicy,
  options: OpenVersionOptions = {},
): Promise<Result<VersionReader, ReadErrorCode>> {
  const { access } = from;
  const { text, times = false, cacheBytes = 0, deadlineMs: blockMs = BLOCK_TIMEOUT_MS } = options;
  const { state, startedAt, run } = await prepareReader(
    path,
    { kind: "blocks", blockMs, times, ...(text && { text }) },
    { ...from, keepsIndex: text === undefined && cacheBytes > 0 },
    { ...trust, mustBeSigned: trust.mustBeSigned && from.version === undefined },
  );
  const stop = new AbortController();
  const cache = await acquireBlockCache(cacheBytes);
  let store: BlockStore | null = null;
  const close = (): void => {
    store?.close();
    void cache?.close();
  };
  const opened = await new Promise<VersionReader | ReadResult>((done, failed) => {
    const ended = run({
      stop: stop.signal,
      taker: { take: (block, given) => store?.deliver(block, given) },
      ready(feed) {
        const found = openedIndexOf(state);
        if (found === null) return;
        const { index } = found;
        const requestBlocks: RequestBlocks = (first, count, isAhead) =>
          feed({ kind: "want_blocks", first, count, isAhead });
        const blocks = createBlockStore(index, cache, requestBlocks, () => {
          const known = state.blockSources?.known ?? [];
          const refusing = known.filter(
            (address) => access.diagnostics.authFailureAt(address) === "key_not_allowed",
          );
          if (refusing.length > 0 && refusing.length === known.length) return "all";
          // Return "some" only if the first server rejects our key. It accepted the key when it sent the index,
          // whereas the other servers may never have listed that key.
          return refusing.length > 0 && refusing[0] === known[0] ? "some" : "none";
        });
        store = blocks;
        done({ ...found, read: (...range) => blocks.read(...range), close: () => stop.abort() });
      },
    });
    ended.then(
      (result) => {
        close();
        done(result);
      },
      (error: unknown) => {
        close();
        if (store === null) return failed(error);
        if (access.signal.aborted) return; // A call of the library has ended.
        if (options.onError) return options.onError(error);
        throw error; // This is a bug, or the user's keys are no longer available.
      },
    );
  });
  if ("read" in opened) return okResult(opened);
  const failure = opened.ok ? errorResult("unreachable") : opened;
  if (failure.code === "not_signed") return withSignerDetail(failure, path, from, trust);
  return (await refineReadFailure(failure, startedAt, access)) ?? openVersion(path, from, trust, options);
}
