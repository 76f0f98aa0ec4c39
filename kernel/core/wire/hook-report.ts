/** CBOR encoding of hook results, as embedded in receipts and gossip messages. */
import { byHookEvent, HOOK_EVENTS, hookEventLabels } from "../model/hook-events.ts";
import type { HookReport } from "../model/hook-report.ts";
import { utf8Decode, utf8Encode } from "../base/text.ts";
import type { Cbor } from "./cbor/codec.ts";
import { HOOK_OUTPUT_LENGTH_MAX } from "./limits.ts";
import { readCborFields, readText, truncateText } from "./cbor/decoders.ts";

export function cborOfHookReport(report: HookReport): Cbor {
  return new Map<string, Cbor>(
    [...HOOK_EVENTS, ...(["how", "output"] as const)].map((name) => [name, report[name]]),
  );
}

/** Returns the end of a hook's output as a copy, because a V8 substring would keep the whole string alive. */
function outputTailOf(text: string): string {
  return utf8Decode(utf8Encode(text.slice(-HOOK_OUTPUT_LENGTH_MAX))) ?? "";
}

/** Decodes a hook report, or returns null if it is absent or not a map. Unknown outcomes are decoded as null. */
export function readHookReport(value: unknown): HookReport | null {
  const fields = readCborFields(value);
  if (fields === null) return null;
  const outcomes = byHookEvent((event) => {
    const { succeeded, failed } = hookEventLabels(event);
    return [succeeded, failed].find((outcome) => outcome === fields.get(event)) ?? null;
  });
  const [how, output] = [readText(fields.get("how")), readText(fields.get("output"))];
  return { ...outcomes, how: truncateText(how ?? ""), output: outputTailOf(output ?? "") } as HookReport;
}
