/**
 * Entry point of the simulator that is embedded in the HTML report. It runs scripts in a web worker, or on the main
 * thread if workers are unavailable.
 */
import { createCrypto } from "../digest/crypto.ts";
import { parseScript } from "../script/parse.ts";
import { castOf } from "../run/played.ts";
import type { Asked, Heard } from "../view/embedded.ts";
import { recordRun } from "../view/record.ts";

const PROGRESS_STEPS = 2_000;
const crypto = createCrypto();

function run({ script, states }: Asked, say: (heard: Heard) => void): void {
  const parsed = parseScript(script);
  if (!parsed.ok) return say({ kind: "refused", line: parsed.line, what: parsed.what });
  try {
    const progress = (steps: number): void => {
      if (steps % PROGRESS_STEPS === 0) say({ kind: "progress", steps });
    };
    say({
      kind: "done",
      recording: recordRun(parsed.script, castOf({}), { crypto, states, progress }),
    });
  } catch (error) {
    say({ kind: "failed", error: error instanceof Error ? error.message : String(error) });
  }
}

if (typeof document === "undefined") {
  addEventListener("message", (event: MessageEvent<Asked>) => run(event.data, (heard) => postMessage(heard)));
} else {
  Object.assign(globalThis, { ciruelaRun: run });
}
