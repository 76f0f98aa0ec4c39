/** Parses the value of `--canary` or of a target's `canary`, such as `1,10%,all`, which selects the servers that get a new version first. */
import type { CanaryStep } from "../../../kernel/client/survey/canary-groups.ts";
import type { Target } from "../project/target.ts";

const STEPS_MAX = 16;
export const CANARY_SYNTAX = "steps such as 1,10%,all, or server names such as web1,all";

/** Returns no steps for `all` alone, which deploys to all servers at once, and null for invalid text. */
export function canaryStepsOf(text: string): readonly CanaryStep[] | null {
  const words = text.split(",").map((word) => word.trim());
  if (words.at(-1) === "all") words.pop();
  const steps = words.map(parseStep);
  return steps.length <= STEPS_MAX && steps.every((step) => step !== null) ? steps : null;
}

/** Returns the steps of the option, or else those of the target. Null means a deployment without canaries. */
export function chooseCanarySteps(
  option: readonly CanaryStep[] | null,
  target: Pick<Target, "canary"> | null = null,
): readonly CanaryStep[] | null {
  const steps = option ?? target?.canary ?? [];
  return steps.length === 0 ? null : steps;
}

function parseStep(word: string): CanaryStep | null {
  const [, digits, percent] = /^([0-9]{1,9})(%?)$/.exec(word) ?? [];
  const number = Number(digits);
  if (percent === "%" && number >= 1 && number <= 100) return { kind: "share", percent: number };
  if (percent === "" && number >= 1) return { kind: "count", servers: number };
  if (percent === undefined && /^[^\s%/]+$/.test(word) && word !== "all") return { kind: "name", name: word };
  return null;
}
