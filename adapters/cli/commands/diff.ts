/** `ciruela diff`: lists the entries that differ between two versions of a path. */
import { findPredecessor } from "../../../kernel/client/survey/release-history.ts";
import { okResult } from "../../../kernel/core/base/result.ts";
import { defineCommand } from "../command.ts";
import { SYSEXIT } from "../session/exit-status.ts";
import { withTrustedKeys } from "../session/load-credentials.ts";
import { parseReadArguments } from "../args/path-arguments.ts";
import { DIR_OPTION, optional, readOptions, parseImageIdPrefix } from "../args/options.ts";
import { changesBetween, printEntryChanges } from "../../client/read/version-diff.ts";
import { failRead } from "../../client/read/read-image.ts";
import {
  filterTrustedVersions,
  findVersionByPrefix,
  failVersionLookup,
  explainUntrustedVersion,
  readVersionIndex,
  formatSignedBy,
  incompleteHistoryError,
  KEEP_VERSIONS_ADVICE,
  VERSION_STATUSES,
  fetchVersionHistory,
} from "../../client/read/version-history.ts";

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
    const { path, from, to } = command;
    const versions = await fetchVersionHistory(path, command, trust, reporter);
    if (!versions.ok) return failVersionLookup(reporter, path, versions);
    const history = versions.value;
    const current = history.versions.find(({ isPresent }) => isPresent) ?? history.versions[0];
    const newer = to === null ? okResult(current) : await findVersionByPrefix(history, to, command);
    if (!newer.ok) return failVersionLookup(reporter, path, newer);
    const before =
      newer.value === undefined ? undefined : (findPredecessor(history, newer.value) ?? undefined);
    const older = from === null ? okResult(before) : await findVersionByPrefix(history, from, command);
    if (!older.ok) return failVersionLookup(reporter, path, older);
    if (older.value === undefined || newer.value === undefined)
      return failVersionLookup(
        reporter,
        path,
        incompleteHistoryError(history) ?? {
          code: "no_such_version",
          detail: "there is no earlier version to compare with",
          remedy: KEEP_VERSIONS_ADVICE,
        },
      );
    const [untrusted] = [newer.value, older.value].filter(
      (each) => filterTrustedVersions([each], trust).length === 0,
    );
    if (untrusted !== undefined)
      return failVersionLookup(reporter, path, {
        code: "not_signed",
        detail: explainUntrustedVersion(untrusted, trust),
      });
    const olderRead = await readVersionIndex(command, older.value);
    const newerRead = await readVersionIndex(command, newer.value);
    if (!olderRead.ok) return failRead(reporter, `${path} ${older.value.image}`, olderRead);
    if (!newerRead.ok) return failRead(reporter, `${path} ${newer.value.image}`, newerRead);
    printEntryChanges(changesBetween(olderRead.index, newerRead.index), reporter);
    reporter.note(`from ${older.value.image}, ${formatSignedBy(older.value)}`);
    reporter.note(`to   ${newer.value.image}, ${formatSignedBy(newer.value)}`);
    return SYSEXIT.ok;
  }),
});
