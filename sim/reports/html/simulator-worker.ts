/**
 * Entry point of the simulator that is embedded in the HTML report. It runs scripts in a web worker, or on the main
 * thread if workers are unavailable.
 */
import { createCrypto } from "../../world/determinism/cached-crypto.ts";
import { parseScript } from "../../scenarios/script/parse-script.ts";
import { castOf } from "../../runner/protocols/active-protocol.ts";
import type { BrowserRunRequest, BrowserRunMessage } from "../recording/report-payload.ts";
import { recordRun } from "../recording/recorder.ts";

const PROGRESS_INTERVAL_STEPS = 2_000;
const crypto = createCrypto();

function run({ script, states }: BrowserRunRequest, onMessage: (message: BrowserRunMessage) => void): void {
  const parsed = parseScript(script);
  if (!parsed.ok) return onMessage({ kind: "refused", line: parsed.line, what: parsed.what });
  try {
    const progress = (steps: number): void => {
      if (steps % PROGRESS_INTERVAL_STEPS === 0) onMessage({ kind: "progress", steps });
    };
    onMessage({
      kind: "done",
      recording: recordRun(parsed.script, castOf({}), { crypto, states, progress }),
    });
  } catch (error) {
    onMessage({ kind: "failed", error: error instanceof Error ? error.message : String(error) });
  }
}

if (typeof document === "undefined") {
  addEventListener("message", (event: MessageEvent<BrowserRunRequest>) =>
    run(event.data, (message) => postMessage(message)),
  );
} else {
  Object.assign(globalThis, { ciruelaRun: run });
}
