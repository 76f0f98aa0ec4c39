/**
 * Entry point of the simulator that is embedded in the HTML report. It runs scripts in a web worker, or on the main
 * thread if workers are unavailable.
 */
import { castOf } from "../../runner/protocols/active-protocol.ts";
import { recordInBrowser } from "../recording/browser-run.ts";
import type { BrowserRunRequest, BrowserRunMessage } from "../recording/report-payload.ts";
import { recordRun } from "../recording/recorder.ts";

function run({ script, states }: BrowserRunRequest, onMessage: (message: BrowserRunMessage) => void): void {
  recordInBrowser(
    script,
    (parsed, options) => recordRun(parsed, castOf({}), { ...options, states }),
    onMessage,
  );
}

if (typeof document === "undefined") {
  addEventListener("message", (event: MessageEvent<BrowserRunRequest>) =>
    run(event.data, (message) => postMessage(message)),
  );
} else {
  Object.assign(globalThis, { ciruelaRun: run });
}
