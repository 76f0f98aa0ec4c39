/**
 * Exports a run as JSON lines for other tools (`--trace ndjson`), in chronological order. The field `type`
 * distinguishes the records:
 *
 *   event   an event of a state machine: step, time in microseconds, host, event, effects, id, and the id of its cause
 *   fault   a script line, a start or a crash: time, text, host or null, id, cause
 *   mishap  a network fault that hit a message: kind, what, from, to, bytes, and the id of the event that sent it
 *   end     the failure or null, and the digest
 */
import { toHex } from "../../../kernel/core/base/text.ts";
import type { Crypto } from "../../world/determinism/cached-crypto.ts";
import { runScript } from "../../runner/run.ts";
import type { Script } from "../../scenarios/script/script.ts";
import type { ProtocolUnderTest } from "../../runner/protocols/protocol-interface.ts";

export function traceAsJsonLines(
  script: Script,
  protocol: ProtocolUnderTest,
  crypto: Crypto,
): readonly string[] {
  const lines: string[] = [];
  const { failure, digest } = runScript(script, protocol, {
    crypto,
    reader: {
      moment: (moment) => void lines.push(JSON.stringify({ type: "event", ...moment }, jsonReplacer)),
      note: (note) => void lines.push(JSON.stringify({ type: "fault", ...note }, jsonReplacer)),
    },
    onNetworkFault({ kind, what, from, to, bytes }, cause) {
      const endpoints = { from: from.name, to: to.name };
      lines.push(JSON.stringify({ type: "mishap", kind, what, ...endpoints, bytes, cause }, jsonReplacer));
    },
  });
  lines.push(JSON.stringify({ type: "end", failure, digest }));
  return lines;
}

/** A JSON replacer that encodes bytes as hex, and maps and sets as arrays. */
function jsonReplacer(_key: string, value: unknown): unknown {
  if (value instanceof Uint8Array) return toHex(value);
  if (value instanceof Map || value instanceof Set) return [...(value as Iterable<unknown>)];
  if (ArrayBuffer.isView(value)) return Array.from(value as unknown as Iterable<number>);
  return typeof value === "bigint" ? String(value) : value;
}
