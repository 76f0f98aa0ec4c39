/**
 * Opens a version of a directory, and runs a reader that fetches its blocks from the servers until the version is
 * closed.
 */
import { randomBytes } from "node:crypto";
import {
  createReader,
  openedBy,
  readingOf,
  step,
  wakeAt,
  type Rank,
  type ReadingCode,
} from "../../kernel/client/reader.ts";
import type { VPath } from "../../kernel/ids.ts";
import { type Result, accepted } from "../../kernel/result.ts";
import { drive } from "../cli/steps/drive.ts";
import { remembering } from "../cli/steps/last-indexes.ts";
import { type From, reasonOf, withSigner } from "../cli/steps/read.ts";
import type { Trust } from "../cli/steps/trust.ts";
import { refusalAt } from "../cli/output/unreachable.ts";
import { now } from "../clock.ts";
import { shareBlockCache } from "./block-cache.ts";
import { type Ask, type BlockStore, createBlockStore } from "./block-store.ts";
import type { Version } from "./version.ts";

export type VersionOptions = {
  /** Time limit for fetching one block from the servers. */
  readonly deadlineMs?: number;
  /**
   * The index of the version, if we already have it. The version then opens immediately, and servers are only needed
   * for blocks.
   */
  readonly text?: Uint8Array;
  /**
   * Whether to request file modification times from a server. A `Rank` requests them unless the server has exactly that
   * version.
   */
  readonly times?: boolean | Rank;
  /** Size limit of the local disk cache. If omitted, no blocks are cached on disk. */
  readonly cacheBytes?: number;
};

const BLOCK_MS = 30_000;

/**
 * @param from if its `version` is set, opens that current or retained version. The image ID identifies the content, so
 *   no signature is required.
 */
export async function openVersion(
  path: VPath,
  from: From,
  trust: Trust,
  options: VersionOptions = {},
): Promise<Result<Version, ReadingCode>> {
  const { entryPoints, deadlineMs, port, features, asksOthers = true, version = null } = from;
  const keeps = options.text === undefined && (options.cacheBytes ?? 0) > 0;
  const { last, storage } = await remembering(path, keeps);
  const config = {
    ...last,
    path,
    version,
    wanted: {
      kind: "blocks",
      blockMs: options.deadlineMs ?? BLOCK_MS,
      times: options.times ?? false,
      ...(options.text === undefined ? {} : { text: options.text }),
    },
    entryPoints,
    deadlineMs,
    ...trust,
    mustBeSigned: trust.mustBeSigned && version === null,
    asksOthers,
    features,
  } as const;
  const startedAt = performance.now();
  const state = createReader(config, randomBytes(16).toString("hex"), now());
  const stop = new AbortController();
  const cache = await shareBlockCache(options.cacheBytes ?? 0);
  let store: BlockStore | null = null;
  const close = (): void => {
    store?.close();
    void cache?.close();
  };
  const opened = await new Promise<Version | null>((done, failed) => {
    const ended = drive(
      { step: (event, at) => step(state, event, at), wakeAt: () => wakeAt(state) },
      {
        port,
        features,
        storage,
        keys: [],
        report: () => {},
        stop: stop.signal,
        taker: { take: (block, given) => store?.deliver(block, given) },
        ready(feed) {
          const found = openedBy(state);
          if (found === null) return;
          const { index } = found;
          const ask: Ask = (first, count, isAhead) => feed({ kind: "want_blocks", first, count, isAhead });
          const blocks = createBlockStore(index, cache, ask, () => {
            const known = state.blockSources?.known ?? [];
            const refusing = known.filter((address) => refusalAt(address) === "key_not_allowed");
            if (refusing.length > 0 && refusing.length === known.length) return "all";
            // Only the first server is known to have accepted our key, because it sent the index. The others may never
            // have known it.
            return refusing.length > 0 && refusing[0] === known[0] ? "some" : "none";
          });
          store = blocks;
          done({ ...found, read: (...which) => blocks.read(...which), close: () => stop.abort() });
        },
      },
    );
    ended.then(
      () => {
        close();
        done(null);
      },
      (error: unknown) => {
        close();
        if (store === null) return failed(error);
        throw error; // This is a bug, or the user's keys are no longer available.
      },
    );
  });
  if (opened !== null) return accepted(opened);
  const reading = readingOf(state);
  const failure = reading?.ok === false ? reading : ({ ok: false, code: "unreachable", detail: "" } as const);
  if (failure.code === "not_signed") return withSigner(failure, path, from, trust);
  return (await reasonOf(failure, startedAt)) ?? openVersion(path, from, trust, options);
}
