/** The invariants of the services: a unit runs one command at a time, and an action always waits for something. */
import { assert } from "../../../core/base/assert.ts";
import type { NodeState } from "../../state/node-state.ts";
import type { OutstandingWork } from "../../state/outstanding-work.ts";

export function assertInvariants({ services }: NodeState, work: OutstandingWork): void {
  const isSaving = services.file === "saving" || services.file === "outdated";
  assert(
    work.operations("save").filter(({ what }) => what === "save_services").length === Number(isSaving),
    "the file of the services has one write at a time",
  );
  for (const { name, op, action, waiting, wakeAt } of services.units.values()) {
    const commands = work.operations("systemctl").filter(({ unit }) => unit === name);
    assert(commands.length === Number(op !== null), "a unit has one command at a time");
    assert(op === null || wakeAt === null, "a unit waits for a command or for a timer, but not for both");
    assert(
      (action === null && waiting.length === 0) ||
        op !== null ||
        wakeAt !== null ||
        ((action?.step.kind === "persist" || action?.step.kind === "record") && isSaving),
      "a unit with requests waits for a command, a timer or the disk",
    );
  }
}
