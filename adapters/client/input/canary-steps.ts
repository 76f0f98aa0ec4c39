/** Parses the value of `--canary`, such as `1,10%,all`, which selects the servers that get a new version first. */
import { InvalidArgumentError } from "commander";

export type CanaryStep =
  /**
   * The total number of servers that have the version after this canary step, including the servers of earlier steps.
   */
  | { readonly kind: "count"; readonly servers: number }
  | { readonly kind: "share"; readonly percent: number }
  /** A canary step that names a single server by host name or address. */
  | { readonly kind: "name"; readonly name: string };

const STEPS_MAX = 16;
const SYNTAX_HINT = "Expected steps such as 1,10%,all, or server names such as web1,all.";

export function parseCanarySteps(text: string): readonly CanaryStep[] {
  const words = text.split(",").map((word) => word.trim());
  if (words.at(-1) === "all") words.pop();
  const steps = words.map(parseStep);
  if (steps.length === 0 || steps.length > STEPS_MAX) throw new InvalidArgumentError(SYNTAX_HINT);
  return steps;
}

function parseStep(word: string): CanaryStep {
  const [, digits, percent] = /^([0-9]{1,9})(%?)$/.exec(word) ?? [];
  const number = Number(digits);
  if (percent === "%" && number >= 1 && number <= 100) return { kind: "share", percent: number };
  if (percent === "" && number >= 1) return { kind: "count", servers: number };
  if (percent === undefined && /^[^\s%/]+$/.test(word) && word !== "all") return { kind: "name", name: word };
  throw new InvalidArgumentError(SYNTAX_HINT);
}
