/** Parses the command line of `npm run chaos`. */
import { parseArgs } from "node:util";
import { refuse, wholeNumber } from "../../usage.ts";

/** Violations that `--plant` can inject, to prove that the checker detects them. */
export const PLANTS = ["content", "lost", "foreign", "rollback"] as const;
export type Plant = (typeof PLANTS)[number];
export type Options = {
  readonly minutes: number;
  readonly seed: number | null;
  readonly json: boolean;
  readonly plant: Plant | null;
};

const MINUTES = 15;
const MINUTES_MAX = 10_000;

export const HELP = `Usage: npm run chaos -- [options]

Five real servers in network namespaces, each on an ext4 of its own, and clients that upload without end. After a while
servers are killed, lose their power, stand still, are cut off, have full disks and wrong clocks; and a listed peer without
a key attacks them, and an unknown host, each attack with a proof that it came. Each minute a program that shares nothing with the server looks at every disk. At the end all is
mended, and all servers must come to have the same, and the newest. Needs root and Debian's iproute2, util-linux,
e2fsprogs, mount and python3.

  --minutes N     how long, before all is mended (${MINUTES})
  --seed N        of the plan; printed, and another one each time
  --plant WHAT    does by hand, at a look in the middle, what must be found: ${PLANTS.join(", ")}
  --json          the summary as one JSON object
  --help          this

Status: 0 nothing is wrong, 1 something is, 64 wrong usage, 130 it was stopped, and has left nothing behind.
`;

export function parseOptions(args: readonly string[]): Options {
  const { values } = parseArgs({
    args: [...args],
    options: {
      minutes: { type: "string", default: String(MINUTES) },
      seed: { type: "string" },
      plant: { type: "string" },
      json: { type: "boolean", default: false },
    },
  });
  const { minutes, seed, plant, json } = values;
  const plantOf = (name: string): Plant =>
    PLANTS.find((each) => each === name) ?? refuse(`--plant is one of ${PLANTS.join(", ")}`);
  return {
    minutes:
      wholeNumber(minutes, 1, MINUTES_MAX) ?? refuse(`--minutes is a whole number from 1 to ${MINUTES_MAX}`),
    seed: seed === undefined ? null : (wholeNumber(seed) ?? refuse("--seed is a whole number")),
    plant: plant === undefined ? null : plantOf(plant),
    json,
  };
}
