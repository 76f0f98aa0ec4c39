/** Runs a script for a page in the browser, and reports its progress and result as messages that a worker can post. */
import { parseScript } from "../../scenarios/script/parse-script.ts";
import type { Script } from "../../scenarios/script/script.ts";
import { createCrypto } from "../../world/determinism/cached-crypto.ts";
import type { RecordRunOptions } from "./recorder.ts";
import type { BrowserRunMessage } from "./report-payload.ts";

export type BrowserRunOptions = Pick<RecordRunOptions, "crypto" | "progress">;

const PROGRESS_INTERVAL_STEPS = 2_000;
const portableCrypto = createCrypto();

export function recordInBrowser<Recording>(
  text: string,
  record: (script: Script, options: BrowserRunOptions) => Recording,
  onMessage: (message: BrowserRunMessage<Recording>) => void,
  crypto = portableCrypto,
): void {
  const parsed = parseScript(text);
  if (!parsed.ok) return onMessage({ kind: "refused", line: parsed.line, what: parsed.what });
  try {
    const progress = (steps: number): void => {
      if (steps % PROGRESS_INTERVAL_STEPS === 0) onMessage({ kind: "progress", steps });
    };
    onMessage({ kind: "done", recording: record(parsed.script, { crypto, progress }) });
  } catch (error) {
    onMessage({ kind: "failed", error: error instanceof Error ? error.message : String(error) });
  }
}
