/** A sequence as the value of `--replay`, such as `sync+retain,rollback down=yes signatures=2 seed=5`. */
import { parseOperation, printOperation } from "../../../../sim/model/commands/operations.ts";
import type { CommandSequence } from "../../../../sim/scenarios/fast-check/command-sequences.ts";
import { throwUsageError } from "../../../support/script-arguments.ts";

const SERVER_DOWN = "down=yes";
const APPROVAL = "signatures=2";

export function printSequence({
  operations,
  servers,
  hasServerDown,
  needsApproval,
  seed,
}: CommandSequence): string {
  const conditions = [...(hasServerDown ? [SERVER_DOWN] : []), ...(needsApproval ? [APPROVAL] : [])];
  return [operations.map(printOperation).join(","), `servers=${servers}`, ...conditions, `seed=${seed}`].join(
    " ",
  );
}

export function parseSequence(text: string): CommandSequence {
  const [words = "", ...settings] = text.trim().split(/\s+/);
  const seed = settings.find((each) => /^seed=\d{1,9}$/.test(each)) ?? "seed=1";
  const size = settings.find((each) => /^servers=[123]$/.test(each)) ?? "servers=3";
  const unknown = settings.find((each) => ![SERVER_DOWN, APPROVAL, size, seed].includes(each));
  if (unknown !== undefined)
    throwUsageError(
      `--replay: expected ${SERVER_DOWN}, ${APPROVAL}, servers=1..3 or seed=N instead of "${unknown}"`,
    );
  return {
    operations: words
      .split(",")
      .map((word) => parseOperation(word) ?? throwUsageError(`--replay: "${word}" is not an operation`)),
    servers: Number(size.slice("servers=".length)),
    hasServerDown: settings.includes(SERVER_DOWN),
    needsApproval: settings.includes(APPROVAL),
    seed: Number(seed.slice("seed=".length)),
  };
}
