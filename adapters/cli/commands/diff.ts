/** `ciruela diff`: lists the entries that differ between two versions of a path. */
import { defineCommand } from "../command.ts";
import { SYSEXIT } from "../session/exit-status.ts";
import { withTrustedKeys } from "../session/load-credentials.ts";
import { parseReadArguments } from "../args/path-arguments.ts";
import { DIR_OPTION, optional, readOptions, parseImageIdPrefix } from "../args/options.ts";
import { formatSignedBy } from "../../client/read/version-history.ts";
import { printEntryChanges } from "../output/entry-changes.ts";
import { VERSION_STATUSES, failWithReason } from "../output/failures.ts";
import { diffVersions } from "../../client/read/version-diff.ts";

export default defineCommand({
  options: {
    ...readOptions("60s"),
    dir: DIR_OPTION,
    from: optional(
      "--from <VERSION>",
      "older version to compare (default: the one before --to)",
      parseImageIdPrefix,
    ),
    to: optional(
      "--to <VERSION>",
      "newer version to compare (default: the current version)",
      parseImageIdPrefix,
    ),
  },
  common: ["--dir", "--from", "--to"],
  examples: [
    "ciruela diff -d /site/current web1",
    "ciruela diff -d /site/current --from 3f9c --to 81d2 web1",
  ],
  remarks: [
    "By default, the current version is compared with the previous one. The value of --from or --to is an image ID from `ciruela history`, or at least the first four hexadecimal digits of one.",
  ],
  statuses: VERSION_STATUSES,
  parse: parseReadArguments,
  run: withTrustedKeys(async (command, reporter, trust) => {
    const compared = await diffVersions(command, trust, reporter);
    if (!compared.ok) return failWithReason(reporter, compared.code, compared.detail);
    const { older, newer, changes } = compared.value;
    printEntryChanges(changes, reporter);
    reporter.note(`from ${older.image}, ${formatSignedBy(older)}`);
    reporter.note(`to   ${newer.image}, ${formatSignedBy(newer)}`);
    return SYSEXIT.ok;
  }),
});
