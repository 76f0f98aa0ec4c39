/** CBOR encoding of hook results, as embedded in receipts and gossip messages. */
import { byEvent, HOOK_EVENTS, wordsOfEvent } from "../hook-events.ts";
import type { HookReport } from "../hook-report.ts";
import { utf8Decode, utf8Encode } from "../text.ts";
import type { Cbor } from "./cbor.ts";
import { HOOK_OUTPUT_LENGTH_MAX } from "./limits.ts";
import { readMembers, readText, short } from "./shape.ts";

export function cborOfHooks(report: HookReport): Cbor {
  return new Map<string, Cbor>(
    [...HOOK_EVENTS, ...(["how", "output"] as const)].map((name) => [name, report[name]]),
  );
}

/** Returns the end of a hook's output as a copy, because a V8 substring would keep the whole string alive. */
function endOf(text: string): string {
  return utf8Decode(utf8Encode(text.slice(-HOOK_OUTPUT_LENGTH_MAX))) ?? "";
}

/** Decodes a hook report, or returns null if it is absent or not a map. Unknown outcomes are decoded as null. */
export function readHooks(value: unknown): HookReport | null {
  const members = readMembers(value);
  if (members === null) return null;
  const ends = byEvent((event) => {
    const { succeeded, failed } = wordsOfEvent(event);
    return [succeeded, failed].find((word) => word === members.get(event)) ?? null;
  });
  const [how, output] = [readText(members.get("how")), readText(members.get("output"))];
  return { ...ends, how: short(how ?? ""), output: endOf(output ?? "") } as HookReport;
}
