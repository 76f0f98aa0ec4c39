/** The faults that end `ciruela setup`. A check reports those of all hosts at once, so that one run shows what to fix. */
import type { Fault } from "../../../kernel/client/setup/fault.ts";
import { mapConcurrently } from "../../client/connection/status-client.ts";
import { type ConfigProblem, formatConfigProblem } from "../../config/config-problem.ts";

export class SetupFailure extends Error {
  readonly faults: readonly Fault[];

  constructor(faults: readonly Fault[]) {
    super(faults.map(({ message }) => message).join("; "));
    this.faults = faults;
  }
}

export function fail(reason: Fault["reason"], host: string | null, message: string): never {
  throw new SetupFailure([{ reason, host, message }]);
}

/** Fails for a host that has responded, so that it is not taken for a dead one. */
export function failAlive(reason: Fault["reason"], host: string, message: string): never {
  throw new SetupFailure([{ reason, host, message, isAlive: true }]);
}

export function failIfAny(faults: readonly Fault[]): void {
  if (faults.length > 0) throw new SetupFailure(faults);
}

export function faultsOfProblems(problems: readonly ConfigProblem[]): readonly Fault[] {
  return problems.map((each) => ({
    reason: "invalid_configuration",
    host: null,
    message: formatConfigProblem(each),
  }));
}

/** Runs a step, and returns its faults instead of throwing them. */
export async function collectFaults(step: () => Promise<unknown> | undefined): Promise<readonly Fault[]> {
  try {
    await step();
    return [];
  } catch (error) {
    if (error instanceof SetupFailure) return error.faults;
    throw error;
  }
}

/** By default, sshd on a jump host drops connections once ten are waiting to authenticate. */
const CONCURRENT_HOSTS_MAX = 8;

/** Runs a step for each item. If some fail, the others still finish, and then all faults are thrown together. */
export async function forAll<Item>(
  items: readonly Item[],
  step: (item: Item) => Promise<unknown> | undefined,
  limit = CONCURRENT_HOSTS_MAX,
): Promise<void> {
  failIfAny((await mapConcurrently(items, (item) => collectFaults(() => step(item)), limit)).flat());
}
