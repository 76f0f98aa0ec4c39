/** The exit statuses of the client in `docs/scripting.md`: those of `--help`, with one row for commands that say the same. */
import { COMMANDS, loadCommand } from "../../../adapters/cli/command-list.ts";
import { EXIT, statusRows, SYSEXIT } from "../../../adapters/cli/exit.ts";
import { PROGRAM_HELP } from "../../../adapters/cli/words/help.ts";

const BY_REASON = "by `reason`";
/** Statuses whose cause may pass by itself. 69 also stands for a server with another cluster key, and 1 for a source that changed. */
const AGAIN: Readonly<Record<number, string>> = {
  [EXIT.ok]: "-",
  [EXIT.destination]: BY_REASON,
  [EXIT.upload]: BY_REASON,
  [SYSEXIT.unreachable]: BY_REASON,
  [SYSEXIT.again]: "yes",
  [EXIT.hungUp]: "yes",
};
const TABLE = /(?<=^\| Status \| Commands \|.*\n.*\n)(?:\|.*\n)+/m;

export async function withStatuses(page: string): Promise<string> {
  const helps = [["no command", PROGRAM_HELP] as readonly [string, typeof PROGRAM_HELP]];
  for (const name of Object.keys(COMMANDS)) helps.push([`\`${name}\``, await loadCommand(name)]);
  const rows: { readonly status: string; readonly means: string; readonly names: string[] }[] = [];
  for (const [name, { statuses }] of helps)
    for (const [status, means] of statusRows(statuses)) {
      const row = rows.find((each) => each.status === status && each.means === means);
      if (row === undefined) rows.push({ status, means, names: [name] });
      else row.names.push(name);
    }
  if (!TABLE.test(page)) throw new Error("docs/scripting.md has no table of statuses");
  const lines = rows
    .toSorted((a, b) => parseInt(a.status) - parseInt(b.status))
    .map(
      ({ status, means, names }) =>
        `| ${status} | ${names.join(", ")} | ${means} | ${AGAIN[parseInt(status)] ?? "no"} |\n`,
    );
  return page.replace(TABLE, () => lines.join(""));
}
