/** Generates the exit statuses in `docs/reference/cli.md`: one overview, and the specific causes of each command. */
import {
  DEFAULT_STATUSES,
  EXIT,
  LEGACY_STATUSES,
  type StatusDescriptions,
  statusRows,
  SYSEXIT,
} from "../../adapters/cli/session/exit-status.ts";
import { blocks, commandLink, paragraph, sentence, table } from "./markdown.ts";

const BY_REASON = "Depends on `reason`";

/** Internal errors and signals can end any command, so only the overview lists them. */
const UNIVERSAL: readonly number[] = [SYSEXIT.bug, EXIT.bug, EXIT.hungUp];

/** Must cover `DEFAULT_STATUSES` and `LEGACY_STATUSES`, whose descriptions the sections of the commands omit. */
const OVERVIEW: Readonly<Record<number, readonly [meaning: string, retry: string]>> = {
  [EXIT.ok]: ["Success.", ""],
  [EXIT.destination]: [
    "A local source or a destination path is unusable. `upload` also uses 1 for a failed deployment.",
    BY_REASON,
  ],
  [EXIT.usage]: [
    "A command, option, host, key or project file is invalid, and nothing was uploaded. For `audit` and `doctor`: a check failed.",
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
  [SYSEXIT.local]: [
    "A local write or system call failed. With the statuses of 0.6.12: the command succeeded, but stdout could not be written.",
    "No",
  ],
  [SYSEXIT.again]: ["Temporary failure, such as a missed deadline or a concurrent change.", "Yes"],
  [SYSEXIT.refused]: [
    "The cluster is closed and none of your keys has read access, or a server rejected the change.",
    "No",
  ],
  [SYSEXIT.config]: ["A key, key file or project file is invalid.", "No"],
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

/** Lists the statuses of a command, but refers to the overview or to an earlier command instead of repeating a description. */
export function statusList(
  statuses: StatusDescriptions,
  earlier: readonly (readonly [command: string, statuses: StatusDescriptions])[],
): string {
  const byText = new Map<string, readonly string[]>();
  const shared: string[] = [];
  for (const [status, meaning] of statusRows(statuses)) {
    if (UNIVERSAL.includes(parseInt(status))) continue;
    const hasMeaning = (other: StatusDescriptions): boolean => other[parseInt(status)] === meaning;
    const [first] = earlier.find(([, other]) => hasMeaning(other)) ?? [];
    const text = first === undefined ? sentence(meaning) : `As for ${commandLink(first)}.`;
    if ([DEFAULT_STATUSES, LEGACY_STATUSES].some(hasMeaning)) shared.push(status);
    else byText.set(text, [...(byText.get(text) ?? []), status]);
  }
  const items = [...byText].map(([text, numbers]) =>
    paragraph(`- ${numbers.join(", ")}: ${text}`).replaceAll("\n", "\n  "),
  );
  const besides = shared.length === 0 ? "" : `, besides [${shared.join(", ")}](#exit-statuses)`;
  return blocks([`Exit statuses${besides}:`, items.join("\n")]);
}
