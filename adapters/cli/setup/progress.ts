/** Prints the progress of `ciruela setup`. */
import { isMember } from "../../../kernel/client/setup/hosts/membership.ts";
import { jsonObject } from "../../client/report/json-schema.ts";
import { printWarning, type Reporter } from "../../client/report/reporter.ts";
import { printable } from "../../client/report/text-formatting.ts";
import type { WARNING_REASONS } from "../../client/report/warning-codes.ts";
import type { Prompt } from "../../client/settings.ts";
import { isCiJob } from "../../process/platform.ts";
import { promptOf } from "../session/editor-and-prompts.ts";
import type { Machine } from "./machine.ts";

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
