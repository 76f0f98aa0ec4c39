/** Records the builds of the images that a routine's tasks encounter, for the format that names versions by them. */
import { recordIndex, recordSurvey } from "../../../kernel/client/deployment/build-ids.ts";
import type { ReadResult } from "../../../kernel/client/read/reader.ts";
import type { PackedIndex } from "../../../kernel/core/index/packed.ts";
import type { Reporter } from "../report/reporter.ts";
import type { StepPerformers } from "./run-routine.ts";

export function observeBuilds({ terminal }: Reporter, performers: StepPerformers): StepPerformers {
  if (terminal === undefined) return performers;
  const { read, survey } = performers;
  const observeRead = (result: ReadResult): ReadResult => {
    if (result.ok) recordIndex(terminal.builds, result.index);
    return result;
  };
  return {
    ...performers,
    ...(read && { read: (request, stop) => read(request, stop).then(observeRead) }),
    ...(survey && {
      async survey(request, stop) {
        const servers = await survey(request, stop);
        recordSurvey(terminal.builds, servers);
        return servers;
      },
    }),
  };
}

/** Returns the `onIndex` callback of an upload. */
export function indexObserverOf({ terminal }: Reporter): (index: PackedIndex) => void {
  return (index) => terminal && recordIndex(terminal.builds, index);
}
