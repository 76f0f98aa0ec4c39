/**
 * Flight recorder: keeps a server's last few minutes in memory, as a snapshot of its state and every event since. When
 * the events exceed a size limit, it takes a new snapshot and drops everything before the previous one.
 *
 * Recording must never harm the server. On any failure, the recorder pauses and reports the reason.
 */
import { deflateRaw } from "node:zlib";
import { type Ended, TooLarge, createItemWriter, spareIndexBytes } from "../../kernel/recording.ts";
import type { PackedIndex } from "../../kernel/index/packed.ts";
import type { NodeState } from "../../kernel/node.ts";
import type { Now } from "../../kernel/ids.ts";
import type { Machine } from "../port.ts";
import { LEVEL, packed } from "./format.ts";

const PART_BYTES = 128 * 1024;
const EVENTS_BYTES_MAX = 4 * 1024 * 1024; // Compressed, per snapshot: an hour of gossip, or minutes of uploads.
const ITEM_BYTES_MAX = 12 * 1024 * 1024; // A snapshot with 10,000 images needs a third of this.
const INDEX_BYTES_MAX = 6 * 1024 * 1024; // Limit for indexes that only the recording still holds.
const IMAGES_MAX = 10_000;
const AGAIN_MS = 600_000; // Retry delay after a snapshot was too large.
const SOON_MS = 10_000; // Retry delay after an event was too large.

/** A batch of recorded items. It is compressed in the background. */
export type Part = { bytes: Uint8Array; isCompressed: boolean };
/** A snapshot and the events up to the next snapshot. */
type Segment = { readonly parts: Part[]; readonly indexes: Map<string, PackedIndex> };

/** Receives all recorded items as they are produced, in compressed batches. */
export type Sink = { part(bytes: Uint8Array): void };

export type Recorder = {
  readonly machine: Machine;
  /**
   * Returns the compressed recording so far, and keeps recording. `ended` is the error that is ending the process, if
   * any.
   */
  parts(ended: Ended | null): readonly Uint8Array[];
  /** Writes all buffered items to the sink. */
  flush(): void;
  /** Returns the reason why the recording cannot be replayed, or null if it can. */
  failure(): string | null;
};

export type RecorderOptions = {
  readonly machine: Machine;
  readonly node: NodeState;
  readonly sink: Sink | null;
};

export function createRecorder({ machine, node, sink }: RecorderOptions): Recorder {
  let segments: Segment[] = [];
  let trouble: string | null = null;
  let againAt = Number.NEGATIVE_INFINITY;
  const writer = createItemWriter(seen);
  /** Indexes that have been queued for the sink. It needs each one up front, since it cannot look them up later. */
  const sunk = new Set<string>();
  const unsunk: PackedIndex[] = [];

  function seen(index: PackedIndex): void {
    segments.at(-1)?.indexes.set(index.image, index);
    if (sink === null || sunk.has(index.image)) return;
    sunk.add(index.image);
    unsunk.push(index);
  }

  /** Moves the buffered items into a new part, and compresses it. */
  function cut(): void {
    if (writer.size() === 0) return;
    const part: Part = { bytes: writer.take(), isCompressed: false };
    segments.at(-1)?.parts.push(part);
    if (sink !== null) return sinkPart(sink, part);
    deflateRaw(part.bytes, LEVEL, (error, bytes) => {
      if (error !== null || part.isCompressed) return;
      part.bytes = bytes;
      part.isCompressed = true;
    });
  }

  function sinkPart(into: Sink, part: Part): void {
    for (const index of unsunk.splice(0)) writer.index(index);
    if (writer.size() > 0) into.part(packed(writer.take()));
    part.bytes = packed(part.bytes);
    part.isCompressed = true;
    into.part(part.bytes);
  }

  /** Returns true if a segment's events exceed the limit. The first part is the snapshot, which does not count. */
  function isFull({ parts }: Segment): boolean {
    return parts.slice(1).reduce((sum, { bytes }) => sum + bytes.length, 0) > EVENTS_BYTES_MAX;
  }

  function begin(now: Now): void {
    cut();
    const { images } = node.catalog;
    if (images > IMAGES_MAX)
      throw new TooLarge(`the server has ${images} paths, but a recording can hold only ${IMAGES_MAX}`);
    segments = [...segments.slice(-1), { parts: [], indexes: new Map() }];
    writer.snapshot(node, now, ITEM_BYTES_MAX);
    cut();
    trouble = null;
  }

  function dropSpareIndexes(now: Now): void {
    const all = new Map(segments.flatMap(({ indexes }) => [...indexes]));
    if (spareIndexBytes(node, all.values()) <= INDEX_BYTES_MAX) return;
    begin(now);
    segments = segments.slice(-1);
  }

  function giveUp(error: unknown, againMs: number, now: Now): void {
    trouble = error instanceof Error ? error.message : String(error);
    againAt = now.mono + againMs;
    cut();
    segments = [];
  }

  /** Records an event. Returns true if it was recorded, in which case its effects must be recorded too. */
  function before(event: Parameters<Machine["step"]>[0], now: Now): boolean {
    if (trouble !== null && now.mono < againAt) return false;
    try {
      const last = segments.at(-1);
      if (last === undefined) begin(now);
      else if (writer.size() > PART_BYTES) {
        cut();
        if (isFull(last)) begin(now);
        dropSpareIndexes(now);
      }
    } catch (error) {
      giveUp(error, AGAIN_MS, now);
      return false;
    }
    try {
      writer.event(event, now, ITEM_BYTES_MAX);
      return true;
    } catch (error) {
      giveUp(error, SOON_MS, now);
      return false;
    }
  }

  return {
    machine: {
      step(event, now) {
        const isRecorded = before(event, now);
        const effects = machine.step(event, now);
        if (isRecorded) writer.outcome(effects);
        return effects;
      },
      wakeAt: () => machine.wakeAt(),
    },
    parts(ended) {
      if (ended !== null) writer.ended(ended);
      const rest = segments.length === 0 ? [packed(writer.take())] : [];
      cut();
      const indexes = new Map(segments.flatMap((segment) => [...segment.indexes]));
      for (const index of indexes.values()) writer.index(index);
      const all = segments.flatMap(({ parts }) => parts);
      const front = packed(writer.take());
      return [front, ...all.map((part) => (part.isCompressed ? part.bytes : packed(part.bytes))), ...rest];
    },
    flush: cut,
    failure: () => trouble,
  };
}
