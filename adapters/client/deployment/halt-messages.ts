/** The messages about a path's first rollout that `release stop` or `rollback --from` has halted. */
import type { HaltedOutcome } from "../../../kernel/client/deployment/outcome.ts";
import type { VPath } from "../../../kernel/core/model/ids.ts";
import { jsonObject } from "../report/json-schema.ts";
import { formatServerNames } from "../report/notices/server-descriptions.ts";
import { displayId, printWarning, type Reporter } from "../report/reporter.ts";
import { printable } from "../report/text-formatting.ts";

export const HALT_REMEDY = "deploy a corrected version, or remove the path with `ciruela delete`";

/** Says what the canaries serve, and what the user can do about it. */
export function describeHolders({ holders }: HaltedOutcome): string {
  if (holders.length === 0) return "no reachable server serves it";
  const verb = holders.length === 1 ? "keeps" : "keep";
  return `there is no earlier version, so ${formatServerNames(holders)} ${verb} serving it: ${HALT_REMEDY}`;
}

export function reportHalt(reporter: Reporter, path: VPath, outcome: HaltedOutcome, isDryRun: boolean): void {
  const { image, holders, silent } = outcome;
  if (silent.length > 0) {
    const message = `${printable(path)}: ${formatServerNames(silent)} did not respond, and may serve this version`;
    printWarning(reporter, { reason: "servers_silent", message, path });
  }
  const rollout = `the rollout of ${displayId(reporter, image)} to ${printable(path)}`;
  const line = `${isDryRun ? "Dry run: would stop" : "Stopped"} ${rollout}; ${describeHolders(outcome)}.`;
  const serving = holders.map(({ hostname, address }) => hostname ?? address);
  if (reporter.terminal !== undefined) reporter.terminal.conclude([line]);
  else reporter.note(line, jsonObject("halted", { path, image, serving, dry_run: isDryRun }));
}
