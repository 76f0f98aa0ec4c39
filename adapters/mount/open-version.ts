/** Opens a version of a directory, and reads its blocks from the servers for as long as it is open. */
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
  /** So long the servers have for a block. */
  readonly deadlineMs?: number;
  /** The index of `version`: with it the version is open at once, and servers are needed for its blocks alone. */
  readonly text?: Uint8Array;
  /** Whether to ask a server when the files were changed, but for the version that was signed then. */
  readonly times?: boolean | Rank;
  /** Of the cache on the disk of this machine; without it, nothing is kept there. */
  readonly cacheBytes?: number;
};

const BLOCK_MS = 30_000;

/** @param from  `version`: one that servers keep, or that is there; its id says what it is, so that no signature is looked for */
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
        taker: { take: (block, given) => store?.take(block, given) },
        ready(feed) {
          const found = openedBy(state);
          if (found === null) return;
          const { index } = found;
          const ask: Ask = (first, count, isAhead) => feed({ kind: "want_blocks", first, count, isAhead });
          const blocks = createBlockStore(index, cache, ask, () => {
            const known = state.givers?.known ?? [];
            const refusing = known.filter((address) => refusalAt(address) === "key_not_allowed");
            if (refusing.length > 0 && refusing.length === known.length) return "all";
            // The first one has sent the index: another one may never have known the user.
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
        throw error; // a bug, or keys that the user has taken away
      },
    );
  });
  if (opened !== null) return accepted(opened);
  const reading = readingOf(state);
  const failure = reading?.ok === false ? reading : ({ ok: false, code: "unreachable", detail: "" } as const);
  if (failure.code === "not_signed") return withSigner(failure, path, from, trust);
  return (await reasonOf(failure, startedAt)) ?? openVersion(path, from, trust, options);
}
