/** Prints the progress and the plan of `ciruela setup`. */
import { jsonObject } from "../../client/report/json-schema.ts";
import { printWarning, type Reporter } from "../../client/report/reporter.ts";
import { printable } from "../../client/report/text-formatting.ts";
import type { WARNING_REASONS } from "../../client/report/warning-codes.ts";
import type { Prompt } from "../../client/settings.ts";
import { isCiJob } from "../../process/platform.ts";
import type { CommandContext } from "../command.ts";
import { promptOf } from "../session/editor-and-prompts.ts";
import type { Machine } from "./machine.ts";
import { type AddressedMachine, isMember } from "./membership.ts";
import type { ServerPlan } from "./plan.ts";

type StepName =
  | "inspect"
  | "upload"
  | "install"
  | "configure"
  | "start"
  | "wait"
  | "ready"
  | "peers"
  | "revoke"
  | "remove"
  | "cluster_key";

export function warn(reporter: Reporter, reason: keyof typeof WARNING_REASONS, message: string): void {
  printWarning(reporter, { reason, message: printable(message) });
}

/** A CI job may have a pseudo-terminal, but no user. */
export function promptFor(command: { readonly json: boolean }): Prompt | undefined {
  return isCiJob(process.env) ? undefined : promptOf(command);
}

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
  plans: readonly ServerPlan<AddressedMachine>[],
  appliesEdit: boolean,
  { reporter, version }: CommandContext,
): void {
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
    const line = `${server.label}: ${actions.length === 0 ? `nothing ${appliesEdit ? "else " : ""}to do` : `would ${actions.join(", ")}`}`;
    reporter.data(printable(line), jsonObject("setup_plan", fields));
  }
}
