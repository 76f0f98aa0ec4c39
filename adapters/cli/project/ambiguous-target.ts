/**
 * Handles a command that would change the default target, although it runs in the part of the project that belongs to another
 * one (`client/project/nearer-targets.ts`).
 *
 * A script without `on-ambiguity: refuse` must keep its result, so it only gets a warning.
 */
import type { SelectedTarget, Target } from "../../client/project/target.ts";
import { printable } from "../../client/report/text-formatting.ts";
import type { ChoicePrompt } from "../../client/settings.ts";
import type { MountRequest } from "../mount/options.ts";
import { formatCommandWith } from "../args/repeat-command.ts";

/** The commands that never change a cluster. Any other command counts as a change, so that a new one is covered. */
const READING_COMMANDS = [
  "status",
  "doctor",
  "history",
  "diff",
  "ls",
  "cat",
  "get",
  "audit",
  "watch",
  "safe-to-remove",
];

/** The parsed command line. `action` belongs to `voters`, and `wanted` to `mount`. */
type TargetedCommand = {
  readonly kind: string;
  readonly project?: SelectedTarget | undefined;
  readonly dryRun?: boolean;
  readonly action?: string;
  readonly wanted?: MountRequest;
};

export type TargetDecision =
  | { readonly kind: "chosen"; readonly name: string }
  | { readonly kind: "warned" | "refused"; readonly message: string };

/**
 * Returns null if the command is not ambiguous.
 *
 * @param args the command line, without the program's name
 */
export async function decideTarget(
  command: TargetedCommand,
  args: readonly string[],
  prompt: ChoicePrompt | undefined,
): Promise<TargetDecision | null> {
  const { project, dryRun = false } = command;
  if (project?.nearerTargets === undefined || !changesCluster(command)) return null;
  const { nearerTargets, name } = project;
  const choices: readonly Target[] = [
    ...nearerTargets,
    { ...project, destination: project.ownDestination ?? null },
  ];
  const owners = nearerTargets.map((each) => each.name).join(" or ");
  const cause = `this directory belongs to the target ${owners}, but the default target is ${name}`;
  const commands = choices
    .map((each) => `\`${formatCommandWith(args, ["--target", each.name])}\``)
    .join(" or ");
  const mustRefuse = choices.some((each) => each["on-ambiguity"] === "refuse");
  if (dryRun) {
    const effect = mustRefuse ? ", and the real command would not run without a choice" : "";
    return {
      kind: "warned",
      message: `${cause}, which this dry run uses${effect}: to choose, run ${commands}`,
    };
  }
  if (prompt !== undefined) {
    const at = await prompt(`T${cause.slice(1)}. Which target do you mean?`, choices.map(describeTarget));
    const chosen = at === null ? undefined : choices[at];
    if (chosen !== undefined) return { kind: "chosen", name: chosen.name };
    return { kind: "refused", message: "no target was chosen, so nothing was changed" };
  }
  return mustRefuse
    ? { kind: "refused", message: `nothing was changed, because ${cause}: run ${commands}` }
    : { kind: "warned", message: `${cause}, which this command changes: to choose, run ${commands}` };
}

function changesCluster({ kind, action, wanted }: TargetedCommand): boolean {
  if (kind === "mount") return wanted?.kind === "begin" && wanted.mode === "write";
  return kind === "voters" ? action !== "list" : !READING_COMMANDS.includes(kind);
}

function describeTarget({ name, destination, hosts }: Target): string {
  return printable(`${name}: ${destination === null ? "" : `${destination} on `}${hosts.join(", ")}`);
}
