/** What hooks have said, as a member of receipts and of gossip. */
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

/** A copy, since a part that V8 cuts out of a text keeps the whole of it. */
function endOf(text: string): string {
  return utf8Decode(utf8Encode(text.slice(-HOOK_OUTPUT_LENGTH_MAX))) ?? "";
}

/** Null without it, and where it says nothing that is known. */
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
