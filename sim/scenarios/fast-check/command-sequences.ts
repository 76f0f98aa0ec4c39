/** The command sequences that `sequences` and `npm run deployments` run: all short ones, and longer ones at random. */
import * as fc from "fast-check";
import {
  BASIC_INCIDENTS,
  BASIC_OPERATIONS,
  isIncident,
  needsCheckHook,
  parseOperation,
  type CommandName,
  COMMANDS,
  type CommandOption,
  printOperation,
  type CommandOperation,
} from "../../model/commands/operations.ts";
import type { ClusterConditions } from "../../model/commands/path-model.ts";
import { SEQUENCE_KEEP_VERSIONS } from "../../model/commands/sequence-driver.ts";
import { checkProperty, sampleUnbiased } from "./run-arbitraries.ts";

export type CommandSequence = ClusterConditions & {
  readonly seed: number;
  readonly operations: readonly CommandOperation[];
};

export const SEQUENCE_SERVERS_MAX = 3;
/** An incident runs several commands, so CI has fixed scripts for them instead of pairs. */
const INCIDENTS_LENGTH_MIN = 3;
const DRAWN_SIZES = [1, 2, 2, 3, 3, 3];

/** Returns every sequence that takes one word from each list. */
function combine(choices: readonly (readonly string[])[]): readonly (readonly CommandOperation[])[] {
  let all: readonly (readonly CommandOperation[])[] = [[]];
  for (const words of choices) {
    const operations = words.flatMap((word) => parseOperation(word) ?? []);
    all = all.flatMap((prefix) => operations.map((next) => [...prefix, next]));
  }
  return all;
}

/**
 * Returns every sequence of this many basic operations, with all servers up and, unless there is only one, with one down.
 * Those with incidents start with `sync`, so that an undo can go too far.
 */
export function allSequences(length: number, servers: number): readonly CommandSequence[] {
  const repeat = (words: readonly string[], count: number): readonly (readonly string[])[] =>
    Array.from({ length: count }, () => words);
  let all = combine(repeat(BASIC_OPERATIONS, length));
  const incidentsMax = length >= INCIDENTS_LENGTH_MIN ? length - 1 : 0;
  for (let incidents = 1; incidents <= incidentsMax; incidents++)
    all = all.concat(
      combine([
        ["sync"],
        ...repeat(BASIC_OPERATIONS, length - 1 - incidents),
        ...repeat(BASIC_INCIDENTS, incidents),
      ]),
    );
  return all.flatMap((operations, at) =>
    (servers > 1 ? [false, true] : [false]).map((hasServerDown) => ({
      seed: at + 1,
      operations,
      servers,
      hasServerDown,
      needsApproval: false,
    })),
  );
}

const WEIGHTS: Partial<Record<CommandName, number>> = {
  sync: 8,
  promote: 2,
  rollback: 3,
  retry: 2,
  smoke: 3,
  recall: 2,
};

const operationArbitrary = (ofIncidents: boolean): fc.Arbitrary<CommandOperation> =>
  fc
    .oneof(
      ...(Object.keys(COMMANDS) as CommandName[])
        .filter((command) => isIncident(command) === ofIncidents)
        .map((command) => ({
          weight: WEIGHTS[command] ?? 1,
          arbitrary: fc.record({
            command: fc.constant(command),
            options: fc.subarray<CommandOption>([...COMMANDS[command].options]),
            variant: fc.constantFrom(
              undefined,
              ...(isIncident(command) ? [] : [undefined, undefined]),
              ...COMMANDS[command].variants,
            ),
          }),
        })),
    )
    .filter((operation) => parseOperation(printOperation(operation)) !== null);

const sequenceArbitrary: fc.Arbitrary<Omit<CommandSequence, "servers">> = fc.record({
  seed: fc.noShrink(fc.integer({ min: 1, max: 1_000_000 })),
  operations: fc.array(operationArbitrary(false), { minLength: 1, maxLength: 6 }),
  hasServerDown: fc.boolean(),
  needsApproval: fc.constantFrom(false, false, true),
});

const incidentsArbitrary: fc.Arbitrary<CommandOperation[]> = fc.array(operationArbitrary(true), {
  maxLength: 3,
});

/**
 * Draws sequences of four to six operations, and adds up to three incidents to every second one. The size of the cluster is
 * drawn separately, so `servers` changes no operation.
 */
export function drawSequences(
  seed: number,
  count: number,
  servers: number | null = null,
): readonly CommandSequence[] {
  const long = sequenceArbitrary.filter(({ operations }) => operations.length >= 4);
  const sizes = sampleUnbiased(fc.constantFrom(...DRAWN_SIZES), ~seed, count);
  const incidents = sampleUnbiased(incidentsArbitrary, seed + 1, count);
  return sampleUnbiased(long, seed, count).map((sequence, at) => {
    const size = servers ?? sizes[at] ?? SEQUENCE_SERVERS_MAX;
    const operations = sequence.operations.concat(at % 2 === 1 ? (incidents[at] ?? []) : []);
    return { ...sequence, operations, servers: size, hasServerDown: sequence.hasServerDown && size > 1 };
  });
}

/** Returns the simplest sequence that fast-check finds to fail like this one. */
export async function shrinkSequence(
  { servers, ...sequence }: CommandSequence,
  fails: (candidate: CommandSequence) => Promise<boolean>,
): Promise<CommandSequence> {
  const join = (start: typeof sequence, incidents: readonly CommandOperation[]): CommandSequence => ({
    ...start,
    operations: [...start.operations, ...incidents],
    servers,
  });
  const select = (ofIncidents: boolean): CommandOperation[] =>
    sequence.operations.filter(({ command }) => isIncident(command) === ofIncidents);
  const property = fc.property(
    sequenceArbitrary,
    incidentsArbitrary,
    async (start, incidents) => !(await fails(join(start, incidents))),
  );
  const { counterexample } = await checkProperty(property, {
    seed: sequence.seed,
    numRuns: 1,
    examples: [[{ ...sequence, operations: select(false) }, select(true)]],
  });
  return counterexample === null ? { ...sequence, servers } : join(...counterexample);
}

export function scriptOfSequence({
  seed,
  operations,
  servers,
  hasServerDown,
  needsApproval,
}: CommandSequence): string {
  // A `check` hook makes the next version wait for a running smoke test, which hides the overlaps without one.
  const omitsCheck =
    seed % 2 === 1 &&
    operations.some(({ command }) => command === "smoke") &&
    !operations.some(needsCheckHook);
  return `seed ${seed}
cluster ${servers} versions=${SEQUENCE_KEEP_VERSIONS}${omitsCheck ? "" : " check=yes"} after=yes${needsApproval ? " signatures=2 delete=yes" : ""}
at 2s commands ${operations.map(printOperation).join(",")}${hasServerDown ? " down=yes" : ""}
`;
}
