/**
 * The format of a server's flight recording: a snapshot of its state, followed by every event and a checksum of the
 * effects that the event produced. An event without an outcome is a step that threw.
 *
 *   snapshot, (event, outcome)*, [event], [ended]          an index precedes the first item that refers to it
 *
 * Public keys are replaced with stable pseudonyms, and their comments are omitted.
 */
import { blake2b } from "@noble/hashes/blake2.js";
import type { KeyRing } from "./config.ts";
import type { PublicKey } from "./signature/public-key.ts";
import type { Effect } from "./effect.ts";
import type { Event } from "./event.ts";
import { NOTHING_SAID } from "./gossip/view.ts";
import type { Now } from "./ids.ts";
import { bytesOfIndex } from "./index/cache.ts";
import type { PackedIndex } from "./index/packed.ts";
import type { NodeState } from "./node/state.ts";
import { toHex, utf8Encode } from "./text.ts";
import { contentsOf } from "./recording/contents.ts";
import { readEvent, writeEvent } from "./recording/events.ts";
import { sumOfEffects } from "./recording/outcome.ts";
import { createReader, Damaged } from "./recording/reader.ts";
import { createWriter } from "./recording/writer.ts";

export { contentsOf } from "./recording/contents.ts";
export { Damaged } from "./recording/reader.ts";
export { sumOfEffects } from "./recording/outcome.ts";
export { TooLarge } from "./recording/writer.ts";

/** Version of the recording format. Recordings with any other version cannot be read. */
export const FORMAT = 4;

const ITEM = { index: 1, snapshot: 2, event: 3, outcome: 4, ended: 5 } as const;
const KEY_TEXT_LENGTH = 64;
/** The initial value of both clocks, from which a snapshot's times are delta-encoded. */
const BEGIN = { mono: 0, wall: 0 } as Now;
const CONSTANTS: readonly object[] = Object.values(NOTHING_SAID);

export type Ended = {
  /** The message of the exception, and (in `at`) where in the code it was thrown. */
  readonly error: string;
  readonly at: string;
};

export type Item =
  | { readonly kind: "snapshot"; readonly node: NodeState; readonly now: Now }
  | { readonly kind: "event"; readonly event: Event; readonly now: Now }
  | { readonly kind: "outcome"; readonly sum: number }
  | ({ readonly kind: "ended" } & Ended);

export type ItemWriter = {
  /**
   * Writes the server's complete state. The times of later events are relative to `now`. Throws `TooLarge` above
   * `bytesMax`.
   */
  snapshot(node: NodeState, now: Now, bytesMax: number): void;
  /** Writes an event, before the kernel processes it. Throws `TooLarge` above `bytesMax`. */
  event(event: Event, now: Now, bytesMax: number): void;
  /** Writes the checksum of the effects, after the kernel has processed an event. */
  outcome(effects: readonly Effect[]): void;
  ended(ended: Ended): void;
  index(index: PackedIndex): void;
  size(): number;
  take(): Uint8Array<ArrayBuffer>;
};

/** Creates a writer. It calls `seen` for each index that an item refers to, before `take` returns that item. */
export function createItemWriter(seen: (index: PackedIndex) => void): ItemWriter {
  const names = new Map<string, string>();
  let last = BEGIN;
  let contents: ReadonlySet<object> = new Set();
  const writer = createWriter({
    constants: CONSTANTS,
    isContent: (value) => contents.has(value),
    rename: (text) => (text.length === KEY_TEXT_LENGTH ? (names.get(text) ?? text) : text),
    index: seen,
  });

  /** Strips the comments from a key ring, and registers a pseudonym for each of its keys. */
  function withoutComments({ master, named, ending }: KeyRing): KeyRing {
    const all = [master, ...named.values(), ending.map(({ key }) => key)].flat();
    for (const key of all) if (!names.has(key)) names.set(key, nameOf(key));
    return { master, named, ending };
  }

  /** Writes both clocks as deltas. The wall clock can go backwards, so its offset is zigzag-encoded. */
  function clocks(now: Now): void {
    const moved = now.mono - last.mono;
    const jump = now.wall - last.wall - moved;
    writer.varint(moved);
    writer.varint(jump < 0 ? -2 * jump - 1 : 2 * jump);
  }

  return {
    snapshot(node, now, bytesMax) {
      const known: NodeState = { ...node, auth: { ...node.auth, keys: withoutComments(node.auth.keys) } };
      contents = contentsOf(node);
      try {
        entire(() => {
          last = BEGIN;
          writer.byte(ITEM.snapshot);
          clocks(now);
          writer.value(known, bytesMax);
        });
      } finally {
        contents = new Set();
      }
      last = now;
    },
    event(event, now, bytesMax) {
      const sound = event.kind === "keys_changed" ? { ...event, keys: withoutComments(event.keys) } : event;
      entire(() => {
        writer.byte(ITEM.event);
        clocks(now);
        writeEvent(writer, sound, bytesMax);
      });
      last = now;
    },
    outcome(effects) {
      writer.byte(ITEM.outcome);
      writer.varint(sumOfEffects(effects));
    },
    ended({ error, at }) {
      writer.byte(ITEM.ended);
      writer.value({ error, at }, Number.POSITIVE_INFINITY);
    },
    index(index) {
      writer.byte(ITEM.index);
      writer.value(Object.entries(index), Number.POSITIVE_INFINITY);
    },
    size: () => writer.size(),
    take: () => writer.take(),
  };

  /** Writes one item atomically: if `write` throws because the item is too large, its partial output is discarded. */
  function entire(write: () => void): void {
    const begin = writer.size();
    try {
      write();
    } catch (error) {
      writer.truncate(begin);
      throw error;
    }
  }
}

/** Returns the memory used by those `indexes` that only the recording still keeps alive. */
export function spareIndexBytes(node: NodeState, indexes: Iterable<PackedIndex>): number {
  const held = new Set<PackedIndex | null | undefined>(node.serving.indexes.indexes.values());
  for (const { index } of node.downloads.running.values()) held.add(index);
  held.add(node.scrub.current?.index);
  for (const waiting of node.runtime.operations.waiting.values())
    if (waiting.kind === "recheck") held.add(waiting.reading?.index);
  let sum = 0;
  for (const index of indexes) if (!held.has(index)) sum += bytesOfIndex(index);
  return sum;
}

/** Reader state carried from one chunk of a recording to the next: the indexes seen so far and the current time. */
export type Before = { readonly indexes: Map<string, PackedIndex>; now: Now };

export function nothingBefore(): Before {
  return { indexes: new Map(), now: BEGIN };
}

/** Decodes all items in a chunk of a recording, in order. */
export function* readItems(bytes: Uint8Array, before: Before): Generator<Item, void> {
  const { indexes } = before;
  const reader = createReader(bytes, {
    constants: CONSTANTS,
    index: (image) => indexes.get(image) ?? null,
  });
  const clocks = (): Now => {
    const { mono, wall } = before.now;
    const moved = reader.varint();
    const jump = reader.varint();
    const back = jump % 2 === 1;
    const now = { mono: mono + moved, wall: wall + moved + (back ? -(jump + 1) / 2 : jump / 2) } as Now;
    before.now = now;
    return now;
  };
  while (!reader.isAtEnd()) {
    const kind = reader.byte();
    switch (kind) {
      case ITEM.index: {
        const index = Object.fromEntries(reader.value() as readonly [string, unknown][]) as PackedIndex;
        indexes.set(index.image, index);
        break;
      }
      case ITEM.snapshot: {
        before.now = BEGIN;
        const now = clocks();
        yield { kind: "snapshot", now, node: reader.value() as NodeState };
        break;
      }
      case ITEM.event: {
        const now = clocks();
        yield { kind: "event", now, event: readEvent(reader) };
        break;
      }
      case ITEM.outcome:
        yield { kind: "outcome", sum: reader.varint() };
        break;
      case ITEM.ended:
        yield { kind: "ended", ...(reader.value() as Ended) };
        break;
      default:
        throw new Damaged(`unknown item kind ${kind}; the recording may be from a newer release`);
    }
  }
}

/** Returns a stable pseudonym for a public key, in the same format as a key. */
function nameOf(key: PublicKey): string {
  return toHex(blake2b(utf8Encode(`recorded key ${key}`), { dkLen: KEY_TEXT_LENGTH / 2 }));
}
