/**
 * The format of a server's flight recording: a snapshot of its state, followed by every event and a checksum of the
 * effects that the event produced. An event without an outcome is a step that threw.
 *
 *   snapshot, (event, outcome)*, [event], [ended]          an index precedes the first item that refers to it
 *
 * Public keys are replaced with stable pseudonyms, and their comments are omitted.
 */
import { blake2b } from "@noble/hashes/blake2.js";
import type { KeyRing } from "../../boundary/config.ts";
import type { PublicKey } from "../../signatures/public-key.ts";
import type { Effect } from "../../boundary/effect.ts";
import type { Event } from "../../boundary/event.ts";
import { EMPTY_PEER_STATE } from "../../gossip/peer-table.ts";
import type { Now } from "../../core/model/ids.ts";
import { bytesOfIndex } from "../../core/index/cache.ts";
import type { PackedIndex } from "../../core/index/packed.ts";
import type { NodeState } from "../state/node-state.ts";
import { byteString, fromHex, toHex, utf8Encode } from "../../core/base/text.ts";
import { payloadBuffersOf } from "./payload-buffers.ts";
import { readEvent, writeEvent } from "./event-codec.ts";
import { hashEffects } from "./effect-digest.ts";
import { createRecordingDecoder, CorruptRecordingError } from "./decoder.ts";
import { createRecordingEncoder } from "./encoder.ts";

export { payloadBuffersOf } from "./payload-buffers.ts";
export { CorruptRecordingError } from "./decoder.ts";
export { hashEffects } from "./effect-digest.ts";
export { ValueTooLargeError } from "./encoder.ts";

/**
 * Version of the recording format. Recordings with any other version cannot be read. Snapshots store fields by name, so
 * renaming a field of `NodeState` requires a new version.
 */
export const RECORDING_FORMAT_VERSION = 5;

const ITEM = { index: 1, snapshot: 2, event: 3, outcome: 4, ended: 5 } as const;
const KEY_TEXT_LENGTH = 64;
/**
 * Time zero on the monotonic and wall clocks. Times are recorded as deltas, and a snapshot's times are relative to
 * this.
 */
const ZERO_TIME = { mono: 0, wall: 0 } as Now;
const CONSTANTS: readonly object[] = Object.values(EMPTY_PEER_STATE);

export type RecordedCrash = {
  /** The message of the exception, and (in `at`) where in the code it was thrown. */
  readonly error: string;
  readonly at: string;
};

export type RecordingItem =
  | { readonly kind: "snapshot"; readonly node: NodeState; readonly now: Now }
  | { readonly kind: "event"; readonly event: Event; readonly now: Now }
  | { readonly kind: "outcome"; readonly sum: number }
  | ({ readonly kind: "ended" } & RecordedCrash);

export type ItemWriter = {
  /**
   * Writes the server's complete state. The times of later events are relative to `now`. Throws `ValueTooLargeError` above
   * `bytesMax`.
   */
  snapshot(node: NodeState, now: Now, bytesMax: number): void;
  /** Writes an event, before the kernel processes it. Throws `ValueTooLargeError` above `bytesMax`. */
  event(event: Event, now: Now, bytesMax: number): void;
  /** Writes the checksum of the effects, after the kernel has processed an event. */
  outcome(effects: readonly Effect[]): void;
  ended(ended: RecordedCrash): void;
  index(index: PackedIndex): void;
  size(): number;
  take(): Uint8Array<ArrayBuffer>;
};

/**
 * Creates a writer for the items of a recording. It calls `onIndex` for each index that an item refers to, before
 * `take` returns that item.
 */
export function createItemWriter(onIndex: (index: PackedIndex) => void): ItemWriter {
  const pseudonyms = new Map<string, string>();
  let last = ZERO_TIME;
  let contents: ReadonlySet<object> = new Set();
  const writer = createRecordingEncoder({
    constants: CONSTANTS,
    isContent: (value) => contents.has(value),
    rename: (text) => (text.length === KEY_TEXT_LENGTH ? (pseudonyms.get(text) ?? text) : text),
    index: onIndex,
  });

  /** Strips the comments from a key ring, and registers a pseudonym for each of its keys. */
  function withoutComments({ master, named, ending }: KeyRing): KeyRing {
    const all = [master, ...named.values(), ending.map(({ key }) => key)].flat();
    all.forEach(addPseudonym);
    return { master, named, ending };
  }

  function addPseudonym(key: PublicKey): void {
    if (!pseudonyms.has(key)) pseudonyms.set(key, pseudonymOf(key));
  }

  /**
   * Writes the monotonic and wall clocks as deltas from the previous item. The wall clock can go backwards, so its
   * delta is zigzag-encoded.
   */
  function writeClocks(now: Now): void {
    const elapsed = now.mono - last.mono;
    const jump = now.wall - last.wall - elapsed;
    writer.varint(elapsed);
    writer.varint(jump < 0 ? -2 * jump - 1 : 2 * jump);
  }

  return {
    snapshot(node, now, bytesMax) {
      const redactedNode: NodeState = {
        ...node,
        auth: { ...node.auth, keys: withoutComments(node.auth.keys) },
      };
      // A log also has the keys that have left the key ring.
      for (const { log } of node.records.directories.values())
        for (const { records } of log.entries) for (const { key } of records) addPseudonym(key as PublicKey);
      contents = payloadBuffersOf(node);
      try {
        writeAtomically(() => {
          last = ZERO_TIME;
          writer.byte(ITEM.snapshot);
          writeClocks(now);
          writer.value(redactedNode, bytesMax);
        });
      } finally {
        contents = new Set();
      }
      last = now;
    },
    event(event, now, bytesMax) {
      const redactedEvent =
        event.kind === "keys_changed"
          ? { ...event, keys: withoutComments(event.keys) }
          : event.kind === "frame" && mayContainKeys(event.bytes)
            ? { ...event, bytes: withKeyPseudonyms(event.bytes, pseudonyms) }
            : event;
      writeAtomically(() => {
        writer.byte(ITEM.event);
        writeClocks(now);
        writeEvent(writer, redactedEvent, bytesMax);
      });
      last = now;
    },
    outcome(effects) {
      writer.byte(ITEM.outcome);
      writer.varint(hashEffects(effects));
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
  function writeAtomically(write: () => void): void {
    const begin = writer.size();
    try {
      write();
    } catch (error) {
      writer.truncate(begin);
      throw error;
    }
  }
}

/** Memory for the objects and buffers of a parsed index, which outweighs the data of a tiny one. */
const INDEX_OVERHEAD_BYTES = 3 * 1024;

/**
 * Returns the total size in bytes of those `indexes` that the server no longer uses, and that stay in memory only for
 * the recording.
 */
export function recordingOnlyIndexBytes(node: NodeState, indexes: Iterable<PackedIndex>): number {
  const inUse = new Set<PackedIndex | null | undefined>(node.serving.indexes.indexes.values());
  for (const { index } of node.downloads.running.values()) inUse.add(index);
  inUse.add(node.scrub.current?.index);
  for (const waiting of node.runtime.operations.waiting.values())
    if (waiting.kind === "recheck") inUse.add(waiting.reading?.index);
  let sum = 0;
  for (const index of indexes) if (!inUse.has(index)) sum += bytesOfIndex(index) + INDEX_OVERHEAD_BYTES;
  return sum;
}

/** Reader state carried from one chunk of a recording to the next: the indexes seen so far and the current time. */
export type RecordingReadState = { readonly indexes: Map<string, PackedIndex>; now: Now };

export function createRecordingReadState(): RecordingReadState {
  return { indexes: new Map(), now: ZERO_TIME };
}

/** Decodes all items in a chunk of a recording, in order. */
export function* readItems(bytes: Uint8Array, state: RecordingReadState): Generator<RecordingItem, void> {
  const { indexes } = state;
  const reader = createRecordingDecoder(bytes, {
    constants: CONSTANTS,
    index: (image) => indexes.get(image) ?? null,
  });
  const readClocks = (): Now => {
    const { mono, wall } = state.now;
    const elapsed = reader.varint();
    const jump = reader.varint();
    const isBackwards = jump % 2 === 1;
    const now = {
      mono: mono + elapsed,
      wall: wall + elapsed + (isBackwards ? -(jump + 1) / 2 : jump / 2),
    } as Now;
    state.now = now;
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
        state.now = ZERO_TIME;
        const now = readClocks();
        yield { kind: "snapshot", now, node: reader.value() as NodeState };
        break;
      }
      case ITEM.event: {
        const now = readClocks();
        yield { kind: "event", now, event: readEvent(reader) };
        break;
      }
      case ITEM.outcome:
        yield { kind: "outcome", sum: reader.varint() };
        break;
      case ITEM.ended:
        yield { kind: "ended", ...(reader.value() as RecordedCrash) };
        break;
      default:
        throw new CorruptRecordingError(
          `unknown item kind ${kind}; the recording may be from a newer release`,
        );
    }
  }
}

/** Matches the start of a message that can contain public keys: its kind, and its type as a CBOR string. */
const KEYED_FRAME_PATTERN = /^...(?:Vote|PutRecords|GetRecords|GetBaseDir|Follow)/s;
const FRAME_HEAD_BYTES = 16;
/** The CBOR head of a byte string with the length of a key. */
const KEY_HEAD = "\x58\x20";

function mayContainKeys(frame: Uint8Array): boolean {
  return KEYED_FRAME_PATTERN.test(byteString(frame.subarray(0, FRAME_HEAD_BYTES)));
}

/** Replaces the public keys in a reservation or in records, so that a replay finds them in the key ring of the recording. */
function withKeyPseudonyms(frame: Uint8Array, pseudonyms: ReadonlyMap<string, string>): Uint8Array {
  const text = byteString(frame);
  let copy: Uint8Array | null = null;
  for (let head = text.indexOf(KEY_HEAD); head >= 0; head = text.indexOf(KEY_HEAD, head + 1)) {
    const at = head + KEY_HEAD.length;
    const pseudonym = pseudonyms.get(toHex(frame.subarray(at, at + KEY_TEXT_LENGTH / 2)));
    if (pseudonym !== undefined) (copy ??= Uint8Array.from(frame)).set(fromHex(pseudonym), at);
  }
  return copy ?? frame;
}

/** Returns a stable pseudonym for a public key, in the same format as a key. */
function pseudonymOf(key: PublicKey): string {
  return toHex(blake2b(utf8Encode(`recorded key ${key}`), { dkLen: KEY_TEXT_LENGTH / 2 }));
}
