/** Summarises recovery outcomes as a Markdown table, with a row per system call and a column per fault. */
import type { SyscallFault } from "../rig/strace/traced-server.ts";
import type { RecoveryOutcome } from "./recovery.ts";

const FAULT_KINDS: readonly SyscallFault["what"][] = ["KILL", "EIO", "ENOSPC", "EMFILE"];

export class RecoveryTable {
  /** Number of times each outcome occurred, by system call and fault. */
  readonly #cells = new Map<string, Map<SyscallFault["what"], Map<string, number>>>();

  add(call: string, fault: SyscallFault["what"], outcome: RecoveryOutcome | null): void {
    const cells = this.#cells.get(call) ?? new Map<SyscallFault["what"], Map<string, number>>();
    this.#cells.set(call, cells);
    const counts = cells.get(fault) ?? new Map<string, number>();
    cells.set(fault, counts);
    const text = outcome === null ? "not reached" : outcomeText(outcome);
    counts.set(text, (counts.get(text) ?? 0) + 1);
  }

  text(): string {
    const head = ["Call", ...FAULT_KINDS];
    const lines = [`| ${head.join(" | ")} |`, `| --- ${"| --- ".repeat(head.length - 1)}|`];
    for (const [call, cells] of this.#cells) {
      lines.push(`| ${call} | ${FAULT_KINDS.map((fault) => cellText(cells.get(fault))).join(" | ")} |`);
    }
    return lines.join("\n");
  }
}

function outcomeText({ status, healed, wrong }: RecoveryOutcome): string {
  const end = status === null ? "" : `status ${status}, `;
  return `${end}${healed}${wrong.length > 0 ? ` (${wrong.length} WRONG)` : ""}`;
}

function cellText(counts: ReadonlyMap<string, number> | undefined): string {
  if (counts === undefined) return "";
  return [...counts].map(([text, count]) => `${count} ${text}`).join("; ");
}
