/**
 * The last minutes of a server, in memory: what it knew at one moment, and every event since. When there are too many
 * events, what it knows is written down again, and what came before the last time but one is dropped.
 *
 * Nothing here may harm the server: where anything fails, the recording ends, and says why.
 */
import { deflateRaw } from "node:zlib";
import { type Ended, TooLarge, createItemWriter, spareIndexBytes } from "../../kernel/recording.ts";
import type { PackedIndex } from "../../kernel/index/packed.ts";
import type { NodeState } from "../../kernel/node.ts";
import type { Now } from "../../kernel/ids.ts";
import type { Machine } from "../port.ts";
import { LEVEL, packed } from "./format.ts";

const PART_BYTES = 128 * 1024;
const EVENTS_BYTES_MAX = 4 * 1024 * 1024; // compressed, from one state to the next: an hour of gossip, minutes of uploads
const ITEM_BYTES_MAX = 12 * 1024 * 1024; // a state with 10,000 images has a third of it
const INDEX_BYTES_MAX = 6 * 1024 * 1024; // of indexes that the server itself does not hold any more
const IMAGES_MAX = 10_000;
const AGAIN_MS = 600_000; // after a state that was too large
const SOON_MS = 10_000; // after an event that was

/** Some items, compressed as soon as there is time for it. */
export type Part = { bytes: Uint8Array; isPacked: boolean };
/** From one state to the next. */
type Segment = { readonly parts: Part[]; readonly indexes: Map<string, PackedIndex> };

/** Told of all items as they come, some at a time and compressed. */
export type Sink = { part(bytes: Uint8Array): void };

export type Recorder = {
  readonly machine: Machine;
  /** What is there now, compressed: after this the recording goes on. `ended`: what the process ends with. */
  parts(ended: Ended | null): readonly Uint8Array[];
  /** Gives the sink all that there is. */
  flush(): void;
  /** Why it cannot be replayed; null when it can. */
  trouble(): string | null;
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
  /** Indexes that stand in the file of the sink, which cannot look them up later. */
  const sunk = new Set<string>();
  const unsunk: PackedIndex[] = [];

  function seen(index: PackedIndex): void {
    segments.at(-1)?.indexes.set(index.image, index);
    if (sink === null || sunk.has(index.image)) return;
    sunk.add(index.image);
    unsunk.push(index);
  }

  /** The items since the last part. */
  function cut(): void {
    if (writer.size() === 0) return;
    const part: Part = { bytes: writer.take(), isPacked: false };
    segments.at(-1)?.parts.push(part);
    if (sink !== null) return sinkPart(sink, part);
    deflateRaw(part.bytes, LEVEL, (error, bytes) => {
      if (error !== null || part.isPacked) return;
      part.bytes = bytes;
      part.isPacked = true;
    });
  }

  function sinkPart(into: Sink, part: Part): void {
    for (const index of unsunk.splice(0)) writer.index(index);
    if (writer.size() > 0) into.part(packed(writer.take()));
    part.bytes = packed(part.bytes);
    part.isPacked = true;
    into.part(part.bytes);
  }

  /** Its first part is what the server knew. */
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

  /** Whether the event stands in the recording, so that its outcome has to. */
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
      return [front, ...all.map((part) => (part.isPacked ? part.bytes : packed(part.bytes))), ...rest];
    },
    flush: cut,
    trouble: () => trouble,
  };
}
