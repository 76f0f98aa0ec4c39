/** `ciruela ls`: lists the files, directories and symbolic links of a deployed image. */
import { entryOf } from "../../../kernel/core/index/accessors.ts";
import { okResult, errorResult } from "../../../kernel/core/base/result.ts";
import { defineCommand } from "../command.ts";
import { SYSEXIT } from "../session/exit-status.ts";
import { withTrustedKeys } from "../session/load-credentials.ts";
import { quoted, textOfPath } from "../../client/report/text-formatting.ts";
import { combineResults, parseDirOption, parseFileOption } from "../args/path-arguments.ts";
import { parseEntryPoints } from "../args/hosts.ts";
import { DIR_OPTION, optional, readOptions, type OptionValues } from "../args/options.ts";
import { READ_STATUSES, printOrigin, VERIFICATION_REMARK, printEntry } from "../output/entry-output.ts";
import { readImage } from "../../client/read/read-image.ts";
import { failRead } from "../output/failures.ts";

const OPTIONS = {
  ...readOptions("30s"),
  dir: DIR_OPTION,
  file: optional("-f, --file <PATH>", "list only this file or directory"),
};

export default defineCommand({
  options: OPTIONS,
  common: ["--dir", "--file"],
  examples: ["ciruela ls -d /site/current web1", "ciruela ls -d /site/current -f /images --json web1"],
  remarks: [
    "Each line shows the type (f for a file, x for an executable, d for a directory, l for a symbolic link), the size in bytes and the name.",
    VERIFICATION_REMARK,
  ],
  statuses: READ_STATUSES,
  parse,
  run: withTrustedKeys(async (command, reporter, trust) => {
    const { path, file } = command;
    const result = await readImage(path, { kind: "index" }, command, trust);
    if (!result.ok) return failRead(command, reporter, path, result);
    const all = Array.from({ length: result.index.entryCount }, (_, at) => entryOf(result.index, at));
    const entries = all.filter((each) => file === null || `${each.path}/`.startsWith(`${file}/`));
    if (entries.length === 0 && file !== null)
      return failRead(command, reporter, `${path} ${quoted(textOfPath(file))}`, errorResult("no_such_file"));
    await printOrigin(reporter, command, result, trust);
    for (const entry of entries) printEntry(entry, reporter);
    return SYSEXIT.ok;
  }),
});

function parse({ dir, file }: OptionValues<typeof OPTIONS>, hosts: readonly string[]) {
  return combineResults({
    entryPoints: parseEntryPoints(hosts),
    path: parseDirOption(dir),
    file: file === null || file === "/" ? okResult(null) : parseFileOption(file),
  });
}
