/** CBOR encoding of hook results, as embedded in receipts and gossip messages. */
import { byHookEvent, hookEventLabels } from "../model/hook-events.ts";
import type { HookReport } from "../model/hook-report.ts";
import { utf8Decode, utf8Encode } from "../base/text.ts";
import { type Codec, oneOf, orElse, orNull, refine, struct } from "./cbor/schema.ts";
import { shortText, text } from "./cbor/value-codecs.ts";
import { HOOK_OUTPUT_LENGTH_MAX } from "./limits.ts";

/** Unknown outcomes are decoded as null. */
export const HOOK_REPORT = struct({
  ...byHookEvent((event) => orNull(oneOf([hookEventLabels(event).succeeded, hookEventLabels(event).failed]))),
  how: orElse(shortText, ""),
  output: orElse(refine(text, outputTailOf), ""),
}) as Codec<HookReport>;

/** Returns the end of a hook's output as a copy, because a V8 substring would keep the whole string alive. */
function outputTailOf(output: string): string {
  return utf8Decode(utf8Encode(output.slice(-HOOK_OUTPUT_LENGTH_MAX))) ?? "";
}
