/** `ciruela mount`: which of its words is meant. */
import type { MountCommand } from "../words/mount-line.ts";
import { located, type MountRun } from "../mount/run.ts";

/** The exit status. */
export async function mount(command: MountCommand, run: MountRun): Promise<number> {
  const { wanted } = command;
  if (wanted.kind === "begin")
    return (await import("../mount/begin.ts")).begin(located(command), wanted, run);
  if (wanted.kind === "list") return (await import("../mount/list.ts")).list(run);
  if (wanted.kind === "status") return (await import("../mount/list.ts")).status(wanted.directory, run);
  return (await import("../mount/later.ts")).perform(command, wanted, run);
}
