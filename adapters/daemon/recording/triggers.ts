/** Decides when a recording is written: on a crash, on each SIGUSR2, and continuously if `--record` is given. */
import type { NodeState } from "../../../kernel/server/dispatch/step.ts";
import type { RecordedCrash } from "../../../kernel/server/recording/recording.ts";
import { errnoOf } from "../../process/io/os-error.ts";
import type { Machine, Tracer } from "../../runtime/ports.ts";
import { writeRecording } from "./rotation.ts";
import type { RecordingHeader } from "./file-format.ts";
import { createRecorder } from "./in-memory-recorder.ts";
import { openRecordingFile } from "./file-sink.ts";

const FAILURE_LENGTH_MAX = 500;

export type RecordingOptions = {
  readonly machine: Machine;
  readonly node: NodeState;
  /** The directory that holds the newest recordings. */
  readonly directory: string;
  /** The file for a continuous recording (`--record`), or null for none. */
  readonly file: string | null;
  readonly version: string;
  readonly log: Tracer;
};

export type Recording = {
  /** The state machine, wrapped so that every step is recorded. */
  readonly machine: Machine;
  /** Writes a recording after a crash, and returns a log field with its path. */
  readonly crashed: (ended: RecordedCrash) => { readonly recording?: string };
  /** Writes a recording and logs its path. */
  readonly save: () => void;
};

export function openRecording({ machine, node, directory, file, version, log }: RecordingOptions): Recording {
  const headerFor = (why: RecordingHeader["why"]): RecordingHeader => ({
    version,
    node: process.version,
    written: new Date().toISOString(),
    why,
  });
  const failed = (why: string): void => log.trace("not_recorded", { why });
  const stream = file === null ? null : openRecordingFile(file, headerFor("option"), failed);
  const recorder = createRecorder({ machine, node, sink: stream });
  if (stream !== null) {
    process.on("exit", () => {
      recorder.flush();
      stream.end();
    });
  }

  /** Writes a recording and returns its path. On failure, logs the reason and returns null. */
  function write(why: "crashed" | "signal", ended: RecordedCrash | null): string | null {
    try {
      const parts = recorder.parts(ended);
      const incompleteReason = recorder.failure();
      const head = {
        ...headerFor(why),
        ...(ended === null ? {} : { failure: crashSignatureOf(ended) }),
        ...(incompleteReason === null ? {} : { incomplete: incompleteReason }),
      };
      return writeRecording(directory, head, parts);
    } catch (error) {
      failed(`${directory} cannot be written (${errnoOf(error)})`);
      return null;
    }
  }

  return {
    machine: recorder.machine,
    crashed(ended) {
      const recording = write("crashed", ended);
      return recording === null ? {} : { recording };
    },
    save() {
      const recording = write("signal", null);
      if (recording !== null) log.trace("recorded", { recording });
    },
  };
}

/**
 * Returns a stable signature for a crash. It includes the message, because all failed assertions share one location.
 */
function crashSignatureOf({ error, at }: RecordedCrash): string {
  return `${error} (${at})`.slice(0, FAILURE_LENGTH_MAX);
}
