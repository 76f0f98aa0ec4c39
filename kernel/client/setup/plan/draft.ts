/** The input of the planner, and the list of steps that its phases extend. */
import type { Checkout } from "../edit/baseline.ts";
import type { Fault } from "../fault.ts";
import type { ClusterDirectory } from "../files/applied-state.ts";
import type { Formats } from "../files/formats.ts";
import type { Files } from "../files/managed-files.ts";
import type { GitHistory } from "../git-history.ts";
import type { KeyLine, Server } from "../hosts/host.ts";
import type { Discovery, Roster } from "../hosts/roster.ts";
import type { NewConfiguration } from "../install/configuration.ts";
import type { ProgramOffer } from "../install/program-choice.ts";
import { findSteps, type Step, type StepKind, type StepOf } from "../steps.ts";

export type SetupRequest = ProgramOffer & {
  /** The SSH destinations of the command line. */
  readonly destinations: readonly string[];
  /** Who runs the command, and when. */
  readonly origin: string;
  readonly yes: boolean;
  readonly overwrites: boolean;
  readonly isDryRun: boolean;
  readonly keyChange: "rotate" | "drop" | null;
  /** A new cluster key, for a rotation. */
  readonly freshKey: KeyLine;
  /** The directory's files with the token that the command line requests. */
  readonly tokenSource: Files | null;
};

export type SetupState = {
  readonly request: SetupRequest;
  readonly formats: Formats;
  readonly directory: ClusterDirectory | null;
  readonly history: GitHistory | null;
  /** The project's target, if it pins a cluster. */
  readonly target: {
    readonly name: string;
    readonly file: string;
    readonly fingerprints: readonly string[];
  } | null;
  readonly discovery: Discovery;
  /** The steps that this run has performed. */
  readonly done: readonly Step[];
  /** The result of the step `create_configuration`. */
  readonly founding: NewConfiguration | null;
  /** The faults of the step `validate`, which must not end the run before its revocations. */
  readonly rejections: readonly Fault[];
};

export type Draft = SetupState & {
  readonly checkout: Checkout | null;
  readonly roster: Roster;
  readonly steps: Step[];
};

/** A phase appends its steps, and returns the faults that prevent all later phases. */
export type Outcome = readonly Fault[];

/** Appends a step, unless it has no servers. */
export function addStep({ steps }: Draft, step: Step): void {
  if (step.servers.length > 0) steps.push(step);
}

/** Returns the steps of a kind that are done or planned. */
export function scheduled<Kind extends StepKind>(
  { done, steps }: Draft,
  kind: Kind,
): readonly StepOf<Kind>[] {
  return findSteps([...done, ...steps], kind);
}

/** Returns the servers for which no step of a kind is done or planned. It serves the steps that leave no trace on a host. */
export function unscheduled(draft: Draft, kind: StepKind, servers: readonly Server[]): readonly Server[] {
  const covered = new Set(scheduled(draft, kind).flatMap((step) => step.servers.map(({ label }) => label)));
  return servers.filter(({ label }) => !covered.has(label));
}
