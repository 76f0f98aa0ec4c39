/** Parses the command line of `npm run chaos`. */
import { parseArgs } from "node:util";
import { throwUsageError, parseWholeNumber } from "../../support/script-arguments.ts";

/** Violations that `--plant` can inject, to prove that the checker detects them. */
export const INJECTABLE_VIOLATIONS = ["content", "lost", "foreign", "rollback"] as const;
export type InjectedViolation = (typeof INJECTABLE_VIOLATIONS)[number];
export type ChaosOptions = {
  readonly minutes: number;
  readonly seed: number | null;
  readonly json: boolean;
  readonly plant: InjectedViolation | null;
};

const DEFAULT_MINUTES = 15;
const MINUTES_MAX = 10_000;

export const HELP = `Usage: npm run chaos -- [options]

Five real servers in network namespaces, each on an ext4 of its own, and clients that upload without end. After a while
servers are killed, lose their power, stand still, are cut off, have full disks and wrong clocks; and a listed peer without
a key attacks them, and an unknown host, each attack with a proof that it came. Each minute a program that shares nothing with the server looks at every disk. At the end all is
mended, and all servers must come to have the same, and the newest. Needs root and Debian's iproute2, util-linux,
e2fsprogs, mount and python3.

  --minutes N     how long, before all is mended (${DEFAULT_MINUTES})
  --seed N        of the plan; printed, and another one each time
  --plant WHAT    does by hand, at a look in the middle, what must be found: ${INJECTABLE_VIOLATIONS.join(", ")}
  --json          the summary as one JSON object
  --help          this

Status: 0 nothing is wrong, 1 something is, 64 wrong usage, 130 it was stopped, and has left nothing behind.
`;

export function parseOptions(args: readonly string[]): ChaosOptions {
  const { values } = parseArgs({
    args: [...args],
    options: {
      minutes: { type: "string", default: String(DEFAULT_MINUTES) },
      seed: { type: "string" },
      plant: { type: "string" },
      json: { type: "boolean", default: false },
    },
  });
  const { minutes, seed, plant, json } = values;
  const parseViolation = (name: string): InjectedViolation =>
    INJECTABLE_VIOLATIONS.find((each) => each === name) ??
    throwUsageError(`--plant is one of ${INJECTABLE_VIOLATIONS.join(", ")}`);
  return {
    minutes:
      parseWholeNumber(minutes, 1, MINUTES_MAX) ??
      throwUsageError(`--minutes is a whole number from 1 to ${MINUTES_MAX}`),
    seed: seed === undefined ? null : (parseWholeNumber(seed) ?? throwUsageError("--seed is a whole number")),
    plant: plant === undefined ? null : parseViolation(plant),
    json,
  };
}
