/** Prints the progress and the plan of `ciruela setup`. */
import { jsonObject } from "../../client/report/json-schema.ts";
import type { Reporter } from "../../client/report/reporter.ts";
import { printable } from "../../client/report/text-formatting.ts";
import type { CommandContext } from "../command.ts";
import { SYSEXIT } from "../session/exit-status.ts";
import type { Plan, StepName } from "./apply.ts";
import type { Machine } from "./machine.ts";
import { isMember } from "./membership.ts";

export function describeMachine(machine: Machine): string {
  const { cpu, version, pending } = machine.state;
  const role = isMember(machine)
    ? `member${pending === null ? "" : `, with an unfinished ${pending}`}`
    : "new";
  return `${role}, ${cpu}${version === "" ? "" : `, release ${version}`}`;
}

export function reportStep(reporter: Reporter, host: string, step: StepName, text: string): void {
  const message = printable(text);
  reporter.note(`${host}: ${message}`, jsonObject("setup_step", { host, step, message }));
}

export function printPlans(
  plans: readonly Plan[],
  writesTarget: boolean,
  { reporter, version }: CommandContext,
): number {
  for (const { server, operation, program, configure, newPeers } of plans) {
    const actions = [
      ...(program === null ? [] : [`install ${version} from ${program.name}`]),
      ...(configure.length === 0 ? [] : [`configure it as ${server.address}`]),
      ...(operation === null ? [] : [operation === "join" ? "start the server" : "restart the server"]),
      ...(newPeers.length === 0 ? [] : [`add ${newPeers.join(", ")} to peers.txt`]),
    ];
    const fields = {
      host: server.label,
      address: server.address,
      operation,
      install: program === null ? null : version,
      new_peers: newPeers,
    };
    const line = `${server.label}: ${actions.length === 0 ? "nothing to do" : `would ${actions.join(", ")}`}`;
    reporter.data(printable(line), jsonObject("setup_plan", fields));
  }
  reporter.note(
    `${writesTarget ? "Setup would also write the target to ciruela.yaml. " : ""}Nothing was changed.`,
  );
  return SYSEXIT.ok;
}
