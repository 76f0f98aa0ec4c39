/** A sequence as the value of `--replay`, such as `sync+retain,rollback down=yes signatures=2 seed=5`. */
import { parseOperation, printOperation } from "../../../../sim/model/commands/operations.ts";
import type { CommandSequence } from "../../../../sim/scenarios/fast-check/command-sequences.ts";
import { throwUsageError } from "../../../support/script-arguments.ts";

const SERVER_DOWN = "down=yes";
const APPROVAL = "signatures=2";

export function printSequence({ operations, hasServerDown, needsApproval, seed }: CommandSequence): string {
  const conditions = [...(hasServerDown ? [SERVER_DOWN] : []), ...(needsApproval ? [APPROVAL] : [])];
  return [operations.map(printOperation).join(","), ...conditions, `seed=${seed}`].join(" ");
}

export function parseSequence(text: string): CommandSequence {
  const [words = "", ...settings] = text.trim().split(/\s+/);
  const seed = settings.find((each) => /^seed=\d{1,9}$/.test(each)) ?? "seed=1";
  const unknown = settings.find((each) => ![SERVER_DOWN, APPROVAL, seed].includes(each));
  if (unknown !== undefined)
    throwUsageError(`--replay: expected ${SERVER_DOWN}, ${APPROVAL} or seed=N instead of "${unknown}"`);
  return {
    operations: words
      .split(",")
      .map((word) => parseOperation(word) ?? throwUsageError(`--replay: "${word}" is not an operation`)),
    hasServerDown: settings.includes(SERVER_DOWN),
    needsApproval: settings.includes(APPROVAL),
    seed: Number(seed.slice("seed=".length)),
  };
}
