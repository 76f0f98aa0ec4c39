/** Parses the value of `--canary`, such as `1,10%,all`, which selects the servers that get a new version first. */
import type { CanaryStep } from "../../../kernel/client/survey/canary-groups.ts";

const STEPS_MAX = 16;
export const CANARY_SYNTAX = "steps such as 1,10%,all, or server names such as web1,all";

export function canaryStepsOf(text: string): readonly CanaryStep[] | null {
  const words = text.split(",").map((word) => word.trim());
  if (words.at(-1) === "all") words.pop();
  const steps = words.map(parseStep);
  return steps.length > 0 && steps.length <= STEPS_MAX && steps.every((step) => step !== null) ? steps : null;
}

function parseStep(word: string): CanaryStep | null {
  const [, digits, percent] = /^([0-9]{1,9})(%?)$/.exec(word) ?? [];
  const number = Number(digits);
  if (percent === "%" && number >= 1 && number <= 100) return { kind: "share", percent: number };
  if (percent === "" && number >= 1) return { kind: "count", servers: number };
  if (percent === undefined && /^[^\s%/]+$/.test(word) && word !== "all") return { kind: "name", name: word };
  return null;
}
