/** The data that is embedded in an HTML report, and the messages between the report and its embedded simulator. */
import type { Build } from "../../scenarios/script/provenance.ts";
import type { HostSelection } from "./recorder.ts";
import type { RunRecording } from "./run-recording.ts";

export type ReportPayload = {
  readonly recording: RunRecording;
  /** The name of the run: a seed such as `seed 7`, or the name of a script. */
  readonly name: string;
  /** The code that ran the script, and that the report embeds. */
  readonly build: Build;
  /** The hash of the run's trace, as Node.js computed it in a separate run of this script. */
  readonly digest: string;
  /** The mutant that is applied to the report's kernel, or null if the kernel is unmodified. */
  readonly mutant: Readonly<Record<"name" | "file" | "before" | "after", string>> | null;
};

/** A request from the report to its embedded simulator to run a script. */
export type BrowserRunRequest = { readonly script: string; readonly states: HostSelection };
export type BrowserRunMessage<Recording = RunRecording> =
  | { readonly kind: "progress"; readonly steps: number }
  | { readonly kind: "done"; readonly recording: Recording }
  /** The script is invalid. `line` counts from 1, and `what` describes the error. */
  | { readonly kind: "refused"; readonly line: number; readonly what: string }
  /** The simulator itself threw an error. */
  | { readonly kind: "failed"; readonly error: string };

export type RunInBrowser<Result = void> = (
  request: BrowserRunRequest,
  onMessage: (message: BrowserRunMessage) => void,
) => Result;
