/** Generates the simulator's reference tables: its oracle codes, and the options of each command. */
import { COMMANDS } from "../../sim/cli/dispatch.ts";
import { INVARIANTS } from "../../sim/invariants/violation.ts";
import { blocks, code, sentence, table } from "./markdown.ts";

export function oracleCodeTable(): string {
  const rows = Object.entries(INVARIANTS).map(([name, rule]) => [code(name), sentence(rule)]);
  return table(["Code", "Invariant"], rows);
}

export function simulatorCommandSections(): string {
  return blocks(
    [...COMMANDS].flatMap(([name, { summary, options }]) => {
      const rows = options.map(({ written, about }) => [code(written), sentence(about)]);
      const optionTable = rows.length === 0 ? [] : [table(["Option", "Description"], rows)];
      return [`## ${code(name)}`, sentence(summary), ...optionTable];
    }),
  );
}
