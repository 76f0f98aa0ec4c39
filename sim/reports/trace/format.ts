/** Formats recording entries, times and byte counts for display. */
import type { RecordingEntry } from "../recording/run-recording.ts";
import { MESSAGE_FAULT_LABELS } from "./diagram-rows.ts";

const SECOND = 1_000_000;

/** Formats a time as `554.2 ms`, or as `12.345 s` from one second upwards. */
export function formatSimTime(micros: number): string {
  return micros < SECOND ? `${(micros / 1000).toFixed(1)} ms` : `${(micros / SECOND).toFixed(3)} s`;
}

/** Describes an entry in one sentence, such as which message a host received. */
export function describeRecordingEntry(entry: RecordingEntry): string {
  switch (entry.kind) {
    case "message": {
      const faultSuffix = entry.fate === null ? "" : `, ${MESSAGE_FAULT_LABELS[entry.fate]}`;
      return `${entry.host} receives ${entry.word} from ${entry.from ?? "an unknown host"}, ${entry.bytes} bytes${faultSuffix}`;
    }
    case "mishap":
      return `${entry.word} from ${entry.host} to ${entry.to}, ${entry.bytes} bytes: ${MESSAGE_FAULT_LABELS[entry.fate]}`;
    case "local":
      return `${entry.host}: ${entry.word}`;
    default:
      return entry.text;
  }
}

export function formatByteCount(bytes: number): string {
  if (bytes < 10_000) return `${bytes} B`;
  return bytes < 10_000_000 ? `${(bytes / 1000).toFixed(1)} kB` : `${(bytes / 1e6).toFixed(1)} MB`;
}
