/**
 * Generates the overview of the client's exit statuses in `docs/reference/cli.md`. The help text of each command lists
 * the exact causes.
 */
import {
  EXIT,
  type StatusDescriptions,
  statusRows,
  SYSEXIT,
} from "../../adapters/cli/session/exit-status.ts";
import { table } from "./markdown.ts";

const BY_REASON = "Depends on `reason`";

const OVERVIEW: Readonly<Record<number, readonly [meaning: string, retry: string]>> = {
  [EXIT.ok]: ["Success.", ""],
  [EXIT.destination]: [
    "A local source or a destination path is unusable. `upload` also uses 1 for a failed deployment.",
    BY_REASON,
  ],
  [EXIT.usage]: [
    "A command, option, host or key is invalid. For `audit`: a server has different content.",
    "No",
  ],
  [EXIT.upload]: [
    "The deployment failed: it was rejected, no server responded, or the deadline passed.",
    BY_REASON,
  ],
  [SYSEXIT.usage]: ["An option, host or path is invalid.", "No"],
  [SYSEXIT.data]: [
    "The data is invalid or not signed by a trusted key, or the change cannot be applied.",
    "No",
  ],
  [SYSEXIT.noInput]: ["The version, file or directory does not exist.", "No"],
  [SYSEXIT.unreachable]: ["No server responded, or a server presented the wrong cluster key.", BY_REASON],
  [SYSEXIT.bug]: ["Internal error. Please report it.", "No"],
  [SYSEXIT.local]: ["A local write or system call failed. This includes writing to stdout.", "No"],
  [SYSEXIT.again]: ["Temporary failure, such as a missed deadline or a concurrent change.", "Yes"],
  [SYSEXIT.refused]: ["Permission denied, or a server rejected the change.", "No"],
  [SYSEXIT.config]: ["A key or key file is invalid.", "No"],
  [EXIT.bug]: ["Internal error. Please report it.", "No"],
  [EXIT.hungUp]: ["Interrupted by SIGHUP, SIGINT or SIGTERM.", "Yes"],
};

/** Lists every status that one of the commands uses. Throws if a status has no description here. */
export function statusOverview(commands: readonly StatusDescriptions[]): string {
  const used = statusRows(Object.fromEntries(commands.flatMap((statuses) => Object.entries(statuses))));
  return table(
    ["Status", "Meaning", "Retry?"],
    used.map(([status]) => {
      const row = OVERVIEW[parseInt(status)];
      if (row === undefined) throw new Error(`exit status ${status} is missing from the overview`);
      return [status, ...row];
    }),
  );
}
