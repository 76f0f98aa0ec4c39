/** Formats a failure as a script that can be cited: its comments name the violation and the code that it needs. */
import { quoteShellArgument } from "../../../kernel/core/base/shell-quote.ts";
import type { RunReport } from "../../runner/checking/check-script.ts";
import { formatProvenance } from "../../scenarios/script/provenance.ts";
import { currentBuild } from "../current-build.ts";
import type { PlugIns } from "../options.ts";
import { failureCodeOf, smallestScriptOf } from "./failure-code.ts";

export function formatFailingScript(report: RunReport, { cast, invariant }: PlugIns): string {
  return [
    `// fails: ${failureCodeOf(report)}`,
    ...(cast == null ? [] : [`// cast: ${quoteShellArgument(cast)}`]),
    ...(invariant == null ? [] : [`// invariant: ${quoteShellArgument(invariant)}`]),
    formatProvenance(currentBuild()),
    smallestScriptOf(report),
  ].join("\n");
}
