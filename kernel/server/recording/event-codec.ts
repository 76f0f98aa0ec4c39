/**
 * Encodes and decodes events for a recording. Frequent events have a compact format, and the rest use the generic
 * encoding.
 *
 * Of payloads (file contents and index texts) only the length is recorded, and a replay substitutes zeros. This is
 * enough because a server only passes them on: the parsed index arrives in a separate event.
 */
import type { Event } from "../../boundary/event.ts";
import type { Address, ConnId, OpId } from "../../core/model/ids.ts";
import { type ByteString, byteString, bytesOf } from "../../core/base/text.ts";
import { findPayloadRange } from "./payload-ranges.ts";
import { CorruptRecordingError, type RecordingDecoder } from "./decoder.ts";
import { ValueTooLargeError, type RecordingEncoder } from "./encoder.ts";

const EVENT_FORMAT = {
  value: 0,
  wake: 1,
  sent: 2,
  done: 3,
  bytes: 4,
  datagram: 5,
  frame: 6,
  difference: 7,
  compressed: 8,
  decompressed: 9,
} as const;
const NO_BYTES = new Uint8Array();

export function writeEvent(writer: RecordingEncoder, event: Event, bytesMax: number): void {
  switch (event.kind) {
    case "wake":
      return writer.byte(EVENT_FORMAT.wake);
    case "sent":
      writer.byte(EVENT_FORMAT.sent);
      return writer.varint(event.conn);
    case "datagram":
      if (event.seal !== undefined) break;
      writer.byte(EVENT_FORMAT.datagram);
      writer.bytes(bytesOf(event.from as string as ByteString));
      return writer.bytes(event.bytes);
    case "frame": {
      const { conn, bytes } = event;
      const { from, to } = findPayloadRange(bytes) ?? { from: bytes.length, to: bytes.length };
      if (bytes.length - (to - from) > bytesMax) throw new ValueTooLargeError("a frame is too large");
      writer.byte(EVENT_FORMAT.frame);
      writer.varint(conn);
      writer.bytes(bytes, 0, from);
      writer.varint(to - from);
      return writer.bytes(bytes, to);
    }
    case "compressed":
    case "decompressed":
      if (event.bytes === null) break;
      writer.byte(EVENT_FORMAT[event.kind]);
      writer.varint(event.op);
      return writer.varint(event.bytes.length);
    case "disk_done": {
      const value = event.result.ok ? event.result.value : null;
      if (value?.kind === "done" && Object.keys(value).length === 1) {
        writer.byte(EVENT_FORMAT.done);
        return writer.varint(event.op);
      }
      if (value?.kind === "bytes" || value?.kind === "difference") {
        writer.byte(EVENT_FORMAT[value.kind]);
        writer.varint(event.op);
        return writer.varint(value.bytes.length);
      }
      break;
    }
    default:
  }
  writer.byte(EVENT_FORMAT.value);
  writer.value(event, bytesMax);
}

export function readEvent(reader: RecordingDecoder): Event {
  const format = reader.byte();
  switch (format) {
    case EVENT_FORMAT.value:
      return reader.value() as Event;
    case EVENT_FORMAT.wake:
      return { kind: "wake" };
    case EVENT_FORMAT.sent:
      return { kind: "sent", conn: reader.varint() as ConnId };
    case EVENT_FORMAT.datagram:
      return {
        kind: "datagram",
        from: byteString(reader.bytes()) as string as Address,
        bytes: reader.bytes(),
      };
    case EVENT_FORMAT.frame: {
      const conn = reader.varint() as ConnId;
      const head = reader.bytes();
      const tailAt = head.length + reader.zeros();
      const tail = reader.bytes();
      if (tailAt + tail.length === head.length) return { kind: "frame", conn, bytes: head };
      const bytes = new Uint8Array(tailAt + tail.length);
      bytes.set(head);
      bytes.set(tail, tailAt);
      return { kind: "frame", conn, bytes };
    }
    case EVENT_FORMAT.done:
      return {
        kind: "disk_done",
        op: reader.varint() as OpId,
        result: { ok: true, value: { kind: "done" } },
      };
    case EVENT_FORMAT.bytes:
    case EVENT_FORMAT.difference: {
      const op = reader.varint() as OpId;
      const length = reader.zeros();
      const bytes = length === 0 ? NO_BYTES : new Uint8Array(length);
      const kind = format === EVENT_FORMAT.bytes ? "bytes" : "difference";
      return { kind: "disk_done", op, result: { ok: true, value: { kind, bytes } } };
    }
    case EVENT_FORMAT.compressed:
    case EVENT_FORMAT.decompressed: {
      const kind = format === EVENT_FORMAT.compressed ? "compressed" : "decompressed";
      return { kind, op: reader.varint() as OpId, bytes: new Uint8Array(reader.zeros()) };
    }
    default:
      throw new CorruptRecordingError(
        `unknown event format ${format}; the recording may be from a newer release`,
      );
  }
}
