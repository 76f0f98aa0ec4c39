/** The recordings of a server: one at its end on a bug, one at each SIGUSR2, and one of the whole run when it is wanted. */
import type { NodeState } from "../../kernel/node.ts";
import type { Ended } from "../../kernel/recording.ts";
import { errnoOf } from "../os-error.ts";
import type { Machine, Tracer } from "../port.ts";
import { writeRecording } from "./files.ts";
import type { About } from "./format.ts";
import { createRecorder } from "./recorder.ts";
import { openStream } from "./stream.ts";

const FAILURE_LENGTH_MAX = 500;

export type RecordingOptions = {
  readonly machine: Machine;
  readonly node: NodeState;
  /** Where the newest are kept. */
  readonly folder: string;
  /** For all of this run; null: that is not wanted. */
  readonly file: string | null;
  readonly version: string;
  readonly log: Tracer;
};

export type Recording = {
  /** The same machine, recorded. */
  readonly machine: Machine;
  /** The process ends: a field for the log that says where the recording is. */
  readonly crashed: (ended: Ended) => { readonly recording?: string };
  /** Writes one, and tells the log where. */
  readonly save: () => void;
};

export function openRecording({ machine, node, folder, file, version, log }: RecordingOptions): Recording {
  const about = (why: About["why"]): About => ({
    version,
    node: process.version,
    written: new Date().toISOString(),
    why,
  });
  const failed = (why: string): void => log.trace("not_recorded", { why });
  const stream = file === null ? null : openStream(file, about("option"), failed);
  const recorder = createRecorder({ machine, node, sink: stream });
  if (stream !== null) {
    process.on("exit", () => {
      recorder.flush();
      stream.end();
    });
  }

  /** The file; null when the log has heard why there is none. */
  function write(why: "crashed" | "signal", ended: Ended | null): string | null {
    try {
      const parts = recorder.parts(ended);
      const trouble = recorder.trouble();
      const head = {
        ...about(why),
        ...(ended === null ? {} : { failure: failureOf(ended) }),
        ...(trouble === null ? {} : { incomplete: trouble }),
      };
      return writeRecording(folder, head, parts);
    } catch (error) {
      failed(`${folder} cannot be written (${errnoOf(error)})`);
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

/** The same text each time for one bug: an assertion has a place of its own in no stack, but its own words. */
function failureOf({ error, at }: Ended): string {
  return `${error} (${at})`.slice(0, FAILURE_LENGTH_MAX);
}
