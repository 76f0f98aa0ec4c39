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

Runs five real servers in network namespaces, each on its own ext4 file system, while clients upload continuously. After
a warm-up, servers are killed, lose power, are suspended or partitioned, and get full disks and wrong clocks. A listed peer
without a key and an unlisted host attack them, and each attack is verified to have reached its target. Every minute, a
checker that shares no code with the server inspects every disk. At the end all faults are healed, and all servers must
converge on the newest versions. Needs root and Debian's iproute2, util-linux, e2fsprogs, mount and python3.

  --minutes N     duration before all faults are healed (default: ${DEFAULT_MINUTES})
  --seed N        seed of the fault schedule (default: a new one for each run, which is printed)
  --plant WHAT    inject a violation midway, which the checker must detect: ${INJECTABLE_VIOLATIONS.join(", ")}
  --json          print the summary as one JSON object
  --help          print this help

Exit status: 0 no violations, 1 a violation, 64 usage error, 75 too few uploads to judge, 130 interrupted (after cleaning up).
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
    throwUsageError(`--plant must be one of ${INJECTABLE_VIOLATIONS.join(", ")}`);
  return {
    minutes:
      parseWholeNumber(minutes, 1, MINUTES_MAX) ??
      throwUsageError(`--minutes must be an integer from 1 to ${MINUTES_MAX}`),
    seed:
      seed === undefined ? null : (parseWholeNumber(seed) ?? throwUsageError("--seed must be an integer")),
    plant: plant === undefined ? null : parseViolation(plant),
    json,
  };
}
