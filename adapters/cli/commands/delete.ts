/** `ciruela delete`: deletes a path from every server of a cluster. */
import { errorResult } from "../../../kernel/core/base/result.ts";
import { type DeleteCommand, deleteFromCluster, listServers } from "../../client/records/change-records.ts";
import { jsonObject } from "../../client/report/json-schema.ts";
import { printable } from "../../client/report/text-formatting.ts";
import { pluralise } from "../../plural.ts";
import {
  accessOptions,
  ALLOW_OLDER_SERVERS_OPTION,
  deadlineOption,
  dirOption,
  flag,
  RECORD_OPTIONS,
  type OptionValues,
} from "../args/options.ts";
import { parseReadArguments } from "../args/path-arguments.ts";
import { defineCommand, type ParsedCommand } from "../command.ts";
import { failRecordCommand, serverFieldsOf } from "../output/record-results.ts";
import { promptOf } from "../session/editor-and-prompts.ts";
import { DEFAULT_STATUSES, SYSEXIT } from "../session/exit-status.ts";
import { withRecordKeys } from "../session/load-credentials.ts";
import type { SelectedTarget } from "../../client/project/target.ts";

const OPTIONS = {
  ...accessOptions("sign with"),
  dir: dirOption("the path to delete, such as /preview/pr-42; it is required even with a target"),
  yes: flag("-y, --yes", "do not ask for confirmation in a terminal"),
  dryRun: flag(
    "--dry-run",
    "show what would be deleted, and delete nothing; the servers' policy is not checked",
  ),
  ifExists: flag("--if-exists", "succeed if no server has the path, unless it is inside a deployed path"),
  ...RECORD_OPTIONS,
  allowOlderServers: ALLOW_OLDER_SERVERS_OPTION,
  deadlineMs: deadlineOption("60s"),
};
type DeleteArguments = ParsedCommand<typeof OPTIONS, typeof parse>;

export default defineCommand({
  options: OPTIONS,
  common: ["--dir", "--yes", "--dry-run", "--message", "--identity"],
  examples: [
    "ciruela delete -d /preview/pr-42",
    "ciruela delete -d /site/old --message 'Moved to /site/current' web1",
  ],
  remarks: [
    "The client signs a deletion, and waits until every server that responds has removed the path. A server that is down removes it when it returns, unless its release does not support deletion. An earlier signature cannot bring the path back, but a new deployment can.",
    "`ciruela rollback` restores a deleted path for seven days, if `keep-versions` in server.yaml is at least 1. In an append-only directory, deletion needs `allow-delete: true` in server.yaml. See docs/reference/records.md.",
  ],
  statuses: {
    ...DEFAULT_STATUSES,
    [SYSEXIT.ok]: "no server that responded serves the path any more",
    [SYSEXIT.noInput]: "no server has the path, and it has not been deleted or expired before",
    [SYSEXIT.again]:
      "a server had not applied the deletion by the deadline, a later deployment is live, or only unreachable servers may have the path",
    [SYSEXIT.refused]:
      "you declined, a server rejected the deletion or does not support it, or none of your keys has access",
  },
  parse,
  run: withRecordKeys<DeleteArguments>(async (command, reporter, keys) => {
    const { path, dryRun } = command;
    const prompt = command.yes ? undefined : promptOf(command);
    const confirm: DeleteCommand["confirm"] = (subject, image) => {
      if (!dryRun) return prompt?.(`Delete ${subject}?`) ?? true;
      reporter.data(`Would delete ${subject}.`, jsonObject("dry_run of delete", { path, image }));
      return false;
    };
    const namesBuilds = process.stdout.isTTY && !command.json;
    const result = await deleteFromCluster({ ...command, confirm, namesBuilds }, keys, reporter);
    if (dryRun && !result.ok && result.code === "declined") return SYSEXIT.ok;
    if (!result.ok) return failRecordCommand(reporter, path, result);
    const { image, subject, confirmed, unconfirmed } = result.value;
    const silent = unconfirmed.filter(({ answered }) => !answered);
    if (silent.length > 0)
      reporter.note(
        `note: ${listServers(silent)} did not respond: a server deletes the path when it returns, unless its release is too old for deletions, so check \`ciruela status\` then`,
      );
    const servers = `${confirmed.length} of ${pluralise(confirmed.length + unconfirmed.length, "server")}`;
    reporter.data(
      image === null
        ? `${printable(path)} has no version, so there is nothing to delete.`
        : `Deleted ${subject} on ${servers}.`,
      jsonObject("deleted", { path, image, ...serverFieldsOf(result.value) }),
    );
    return SYSEXIT.ok;
  }),
});

function parse(
  values: OptionValues<typeof OPTIONS>,
  hosts: readonly string[],
  target: SelectedTarget | null,
) {
  // A target's destination is usually the live site, so it is never deleted by default.
  return target?.destination == null
    ? parseReadArguments(values, hosts)
    : errorResult(
        "see_help",
        'required option "-d, --dir <PATH>" not specified: `delete` does not use the destination of a target',
      );
}
