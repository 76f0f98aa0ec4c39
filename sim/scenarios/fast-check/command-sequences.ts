/** The command sequences that `sequences` and `npm run deployments` run: all short ones, and longer ones at random. */
import fc from "fast-check";
import {
  BASIC_OPERATIONS,
  parseOperation,
  type CommandName,
  COMMANDS,
  type CommandOption,
  printOperation,
  type CommandOperation,
} from "../../model/commands/operations.ts";
import type { ClusterConditions } from "../../model/commands/path-model.ts";

export type CommandSequence = ClusterConditions & {
  readonly seed: number;
  readonly operations: readonly CommandOperation[];
};

export const SEQUENCE_SERVERS_MAX = 3;
const DRAWN_SIZES = [1, 2, 2, 3, 3, 3];

/** Returns every sequence of this many basic operations, with all servers up and, unless there is only one, with one down. */
export function allSequences(length: number, servers: number): readonly CommandSequence[] {
  const basic = BASIC_OPERATIONS.flatMap((word) => parseOperation(word) ?? []);
  let all: readonly (readonly CommandOperation[])[] = [[]];
  for (let at = 0; at < length; at++) all = all.flatMap((prefix) => basic.map((next) => [...prefix, next]));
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

const WEIGHTS: Partial<Record<CommandName, number>> = { sync: 8, promote: 2, rollback: 3, retry: 2 };

const operationArbitrary: fc.Arbitrary<CommandOperation> = fc
  .oneof(
    ...(Object.keys(COMMANDS) as CommandName[]).map((command) => ({
      weight: WEIGHTS[command] ?? 1,
      arbitrary: fc.record({
        command: fc.constant(command),
        options: fc.subarray<CommandOption>([...COMMANDS[command].options]),
        variant: fc.constantFrom(undefined, undefined, undefined, ...COMMANDS[command].variants),
      }),
    })),
  )
  .filter((operation) => parseOperation(printOperation(operation)) !== null);

const sequenceArbitrary: fc.Arbitrary<Omit<CommandSequence, "servers">> = fc.record({
  seed: fc.noShrink(fc.integer({ min: 1, max: 1_000_000 })),
  operations: fc.array(operationArbitrary, { minLength: 1, maxLength: 6 }),
  hasServerDown: fc.boolean(),
  needsApproval: fc.constantFrom(false, false, true),
});

/** Draws sequences of four to six operations. The size of the cluster is drawn separately, so `servers` changes no operation. */
export function drawSequences(
  seed: number,
  count: number,
  servers: number | null = null,
): readonly CommandSequence[] {
  const long = sequenceArbitrary.filter(({ operations }) => operations.length >= 4);
  const parameters = { seed, numRuns: count, unbiased: true };
  const sizes = fc.sample(fc.constantFrom(...DRAWN_SIZES), { ...parameters, seed: ~seed });
  return fc.sample(long, parameters).map((sequence, at) => {
    const size = servers ?? sizes[at] ?? SEQUENCE_SERVERS_MAX;
    return { ...sequence, servers: size, hasServerDown: sequence.hasServerDown && size > 1 };
  });
}

/** Returns the simplest sequence that fast-check finds to fail like this one. */
export async function shrinkSequence(
  { servers, ...sequence }: CommandSequence,
  fails: (candidate: CommandSequence) => Promise<boolean>,
): Promise<CommandSequence> {
  const property = fc.asyncProperty(
    sequenceArbitrary,
    async (candidate) => !(await fails({ ...candidate, servers })),
  );
  const { counterexample } = await fc.check(property, {
    seed: sequence.seed,
    numRuns: 1,
    examples: [[sequence]],
  });
  return { ...(counterexample?.[0] ?? sequence), servers };
}

export function scriptOfSequence({
  seed,
  operations,
  servers,
  hasServerDown,
  needsApproval,
}: CommandSequence): string {
  return `seed ${seed}
cluster ${servers} versions=20 check=yes after=yes${needsApproval ? " signatures=2 delete=yes" : ""}
at 2s commands ${operations.map(printOperation).join(",")}${hasServerDown ? " down=yes" : ""}
`;
}
