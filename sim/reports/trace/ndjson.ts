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
import { checkScript, type CheckOptions, type RunReport } from "../../runner/checking/check-script.ts";
import type { Script } from "../../scenarios/script/script.ts";
import type { ProtocolUnderTest } from "../../runner/protocols/protocol-interface.ts";

/** Runs the script, and passes each line to `print` as soon as its event has happened. */
export function traceAsJsonLines(
  script: Script,
  protocol: ProtocolUnderTest,
  crypto: Crypto,
  print: (line: string) => void,
): RunReport {
  const emit = (record: object): void => print(JSON.stringify(record, jsonReplacer));
  const observer: CheckOptions["observer"] = {
    reader: {
      moment: (moment) => emit({ type: "event", ...moment }),
      note: (note) => emit({ type: "fault", ...note }),
    },
    onNetworkFault: ({ kind, what, from, to, bytes }, cause) =>
      emit({ type: "mishap", kind, what, from: from.name, to: to.name, bytes, cause }),
  };
  const report = checkScript(script, protocol, { crypto, twice: false, shrinkRunsMax: 0, observer });
  const { defect, digest } = report;
  emit({ type: "end", failure: defect?.kind === "violation" ? defect.failure : null, digest });
  return report;
}

/** A JSON replacer that encodes bytes as hex, and maps and sets as arrays. */
function jsonReplacer(_key: string, value: unknown): unknown {
  if (value instanceof Uint8Array) return toHex(value);
  if (value instanceof Map || value instanceof Set) return [...(value as Iterable<unknown>)];
  if (ArrayBuffer.isView(value)) return Array.from(value as unknown as Iterable<number>);
  return typeof value === "bigint" ? String(value) : value;
}
