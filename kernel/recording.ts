/**
 * What a server did, item after item: what it knew at one moment, then every event with what the server wanted after it. A
 * step that failed is an event without an outcome.
 *
 *   snapshot, (event, outcome)*, [event], [ended]          an index comes before the first item that has it
 *
 * Public keys have other names in it, each always the same one; their comments are left out.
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

/** Another number is a format that this code does not read. */
export const FORMAT = 4;

const ITEM = { index: 1, snapshot: 2, event: 3, outcome: 4, ended: 5 } as const;
const KEY_TEXT_LENGTH = 64;
/** Of both clocks, before a state. */
const BEGIN = { mono: 0, wall: 0 } as Now;
const CONSTANTS: readonly object[] = Object.values(NOTHING_SAID);

export type Ended = {
  /** What was thrown, in words, and the place in the code. */
  readonly error: string;
  readonly at: string;
};

export type Item =
  | { readonly kind: "snapshot"; readonly node: NodeState; readonly now: Now }
  | { readonly kind: "event"; readonly event: Event; readonly now: Now }
  | { readonly kind: "outcome"; readonly sum: number }
  | ({ readonly kind: "ended" } & Ended);

export type ItemWriter = {
  /** What the server knows. The clock of the events after it begins here. @throws TooLarge */
  snapshot(node: NodeState, now: Now, bytesMax: number): void;
  /** Before the step. @throws TooLarge */
  event(event: Event, now: Now, bytesMax: number): void;
  /** After the step. */
  outcome(effects: readonly Effect[]): void;
  ended(ended: Ended): void;
  index(index: PackedIndex): void;
  size(): number;
  take(): Uint8Array<ArrayBuffer>;
};

/** @param seen  told of each index in an item, before `take` */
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

  /** From now on these keys have their other names. */
  function withoutComments({ master, named, ending }: KeyRing): KeyRing {
    const all = [master, ...named.values(), ending.map(({ key }) => key)].flat();
    for (const key of all) if (!names.has(key)) names.set(key, nameOf(key));
    return { master, named, ending };
  }

  /** By how much they have moved. The monotonic clock never goes back, the other one may. */
  function clocks(now: Now): void {
    const moved = now.mono - last.mono;
    const jump = now.wall - last.wall - moved;
    writer.whole(moved);
    writer.whole(jump < 0 ? -2 * jump - 1 : 2 * jump);
  }

  return {
    snapshot(node, now, bytesMax) {
      const known: NodeState = { ...node, trust: { ...node.trust, keys: withoutComments(node.trust.keys) } };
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
      writer.whole(sumOfEffects(effects));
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

  /** Nothing is left of an item that is too large. */
  function entire(write: () => void): void {
    const begin = writer.size();
    try {
      write();
    } catch (error) {
      writer.cut(begin);
      throw error;
    }
  }
}

/** Memory of those indexes that the server itself does not hold any more. */
export function spareIndexBytes(node: NodeState, indexes: Iterable<PackedIndex>): number {
  const held = new Set<PackedIndex | null | undefined>(node.serving.indexes.held.values());
  for (const { index } of node.downloads.running.values()) held.add(index);
  held.add(node.scrub.current?.index);
  for (const waiting of node.life.operations.waiting.values())
    if (waiting.kind === "recheck") held.add(waiting.reading?.index);
  let sum = 0;
  for (const index of indexes) if (!held.has(index)) sum += bytesOfIndex(index);
  return sum;
}

/** What the items of earlier bytes have left for the later ones. */
export type Before = { readonly indexes: Map<string, PackedIndex>; now: Now };

export function nothingBefore(): Before {
  return { indexes: new Map(), now: BEGIN };
}

/** All items of some bytes, in order. */
export function* readItems(bytes: Uint8Array, before: Before): Generator<Item, void> {
  const { indexes } = before;
  const reader = createReader(bytes, {
    constants: CONSTANTS,
    index: (image) => indexes.get(image) ?? null,
  });
  const clocks = (): Now => {
    const { mono, wall } = before.now;
    const moved = reader.whole();
    const jump = reader.whole();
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
        yield { kind: "outcome", sum: reader.whole() };
        break;
      case ITEM.ended:
        yield { kind: "ended", ...(reader.value() as Ended) };
        break;
      default:
        throw new Damaged(`unknown item kind ${kind}; the recording may be from a newer release`);
    }
  }
}

/** Of the same form as a key, and always the same one for it. */
function nameOf(key: PublicKey): string {
  return toHex(blake2b(utf8Encode(`recorded key ${key}`), { dkLen: KEY_TEXT_LENGTH / 2 }));
}
