/**
 * Flight recorder: keeps a server's last few minutes in memory, as a snapshot of its state and every event since. When
 * the events exceed a size limit, it takes a new snapshot and drops everything before the previous one.
 *
 * Recording must never harm the server. On any failure, the recorder pauses and reports the reason.
 */
import { deflateRaw } from "node:zlib";
import {
  type RecordedCrash,
  ValueTooLargeError,
  createItemWriter,
  recordingOnlyIndexBytes,
} from "../../../kernel/server/recording/recording.ts";
import { bytesOfIndex } from "../../../kernel/core/index/cache.ts";
import type { PackedIndex } from "../../../kernel/core/index/packed.ts";
import type { NodeState } from "../../../kernel/server/dispatch/step.ts";
import type { Now } from "../../../kernel/core/model/ids.ts";
import type { Machine } from "../../runtime/ports.ts";
import { DEFLATE_OPTIONS, compressItems } from "./file-format.ts";

const PART_BYTES = 128 * 1024;
const EVENTS_BYTES_MAX = 4 * 1024 * 1024; // Compressed, per snapshot: an hour of gossip, or minutes of uploads.
const ITEM_BYTES_MAX = 12 * 1024 * 1024; // A snapshot with 10,000 images needs a third of this.
const INDEX_BYTES_MAX = 6 * 1024 * 1024; // Limit for indexes that only the recording still holds.
const INDEX_CHECK_BYTES = 1024 * 1024; // A small update records few events, so their size cannot trigger that check.
const IMAGES_MAX = 10_000;
const SNAPSHOT_RETRY_MS = 600_000; // Retry delay after a snapshot was too large.
const EVENT_RETRY_MS = 10_000; // Retry delay after an event was too large.

/** A batch of recorded items. It is compressed in the background. */
export type RecordingPart = { bytes: Uint8Array; isCompressed: boolean };
/** A snapshot and the events up to the next snapshot. */
type Segment = { readonly parts: RecordingPart[]; readonly indexes: Map<string, PackedIndex> };

/** Receives all recorded items as they are produced, in compressed batches. */
export type RecordingSink = { part(bytes: Uint8Array): void };

export type Recorder = {
  readonly machine: Machine;
  /**
   * Returns the compressed recording so far, and keeps recording. `ended` is the error that is ending the process, if
   * any.
   */
  parts(ended: RecordedCrash | null): readonly Uint8Array[];
  /** Writes all buffered items to the sink. */
  flush(): void;
  /** Returns the reason why the recording cannot be replayed, or null if it can. */
  failure(): string | null;
};

export type RecorderOptions = {
  readonly machine: Machine;
  readonly node: NodeState;
  readonly sink: RecordingSink | null;
};

export function createRecorder({ machine, node, sink }: RecorderOptions): Recorder {
  let segments: Segment[] = [];
  let failure: string | null = null;
  let retryAt = Number.NEGATIVE_INFINITY;
  const writer = createItemWriter(onIndex);
  /**
   * The IDs of the image indexes that are already queued for the recording sink. Each index is sent before it is
   * needed, because the sink cannot look it up later.
   */
  const indexesInSink = new Set<string>();
  const pendingIndexes: PackedIndex[] = [];
  /** Size of the indexes that the recording has gained since their memory was last checked. */
  let uncheckedIndexBytes = 0;

  function onIndex(index: PackedIndex): void {
    if (segments.at(-1)?.indexes.has(index.image) === false) uncheckedIndexBytes += bytesOfIndex(index);
    segments.at(-1)?.indexes.set(index.image, index);
    if (sink === null || indexesInSink.has(index.image)) return;
    indexesInSink.add(index.image);
    pendingIndexes.push(index);
  }

  /** Moves the buffered items into a new `RecordingPart`, and compresses it. */
  function flushPart(): void {
    if (writer.size() === 0) return;
    const part: RecordingPart = { bytes: writer.take(), isCompressed: false };
    segments.at(-1)?.parts.push(part);
    if (sink !== null) return writeToSink(sink, part);
    deflateRaw(part.bytes, DEFLATE_OPTIONS, (error, bytes) => {
      if (error !== null || part.isCompressed) return;
      part.bytes = bytes;
      part.isCompressed = true;
    });
  }

  function writeToSink(into: RecordingSink, part: RecordingPart): void {
    for (const index of pendingIndexes.splice(0)) writer.index(index);
    if (writer.size() > 0) into.part(compressItems(writer.take()));
    part.bytes = compressItems(part.bytes);
    part.isCompressed = true;
    into.part(part.bytes);
  }

  /**
   * Returns true if the events recorded since a snapshot exceed `EVENTS_BYTES_MAX`. The first part holds the snapshot
   * itself and is not counted.
   */
  function isFull({ parts }: Segment): boolean {
    return parts.slice(1).reduce((sum, { bytes }) => sum + bytes.length, 0) > EVENTS_BYTES_MAX;
  }

  function startSegment(now: Now): void {
    flushPart();
    const { images } = node.catalog;
    if (images > IMAGES_MAX)
      throw new ValueTooLargeError(
        `the server has ${images} paths, but a recording can hold only ${IMAGES_MAX}`,
      );
    segments = [...segments.slice(-1), { parts: [], indexes: new Map() }];
    writer.snapshot(node, now, ITEM_BYTES_MAX);
    flushPart();
    failure = null;
  }

  function limitIndexMemory(now: Now): void {
    uncheckedIndexBytes = 0;
    const all = new Map(segments.flatMap(({ indexes }) => [...indexes]));
    if (recordingOnlyIndexBytes(node, all.values()) <= INDEX_BYTES_MAX) return;
    startSegment(now);
    segments = segments.slice(-1);
  }

  function suspend(error: unknown, retryMs: number, now: Now): void {
    failure = error instanceof Error ? error.message : String(error);
    retryAt = now.mono + retryMs;
    flushPart();
    segments = [];
  }

  /** Records an event. Returns true if it was recorded, in which case its effects must be recorded too. */
  function recordEvent(event: Parameters<Machine["step"]>[0], now: Now): boolean {
    if (failure !== null && now.mono < retryAt) return false;
    try {
      const last = segments.at(-1);
      if (last === undefined) startSegment(now);
      else if (writer.size() > PART_BYTES) {
        flushPart();
        if (isFull(last)) startSegment(now);
        limitIndexMemory(now);
      } else if (uncheckedIndexBytes > INDEX_CHECK_BYTES) limitIndexMemory(now);
    } catch (error) {
      suspend(error, SNAPSHOT_RETRY_MS, now);
      return false;
    }
    try {
      writer.event(event, now, ITEM_BYTES_MAX);
      return true;
    } catch (error) {
      suspend(error, EVENT_RETRY_MS, now);
      return false;
    }
  }

  return {
    machine: {
      step(event, now) {
        const isRecorded = recordEvent(event, now);
        const effects = machine.step(event, now);
        if (isRecorded) writer.outcome(effects);
        return effects;
      },
      wakeAt: () => machine.wakeAt(),
    },
    parts(ended) {
      if (ended !== null) writer.ended(ended);
      const rest = segments.length === 0 ? [compressItems(writer.take())] : [];
      flushPart();
      const indexes = new Map(segments.flatMap((segment) => [...segment.indexes]));
      for (const index of indexes.values()) writer.index(index);
      const all = segments.flatMap(({ parts }) => parts);
      const front = compressItems(writer.take());
      return [
        front,
        ...all.map((part) => (part.isCompressed ? part.bytes : compressItems(part.bytes))),
        ...rest,
      ];
    },
    flush: flushPart,
    failure: () => failure,
  };
}
