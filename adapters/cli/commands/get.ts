/** `ciruela get`: downloads a whole image into a new local directory. */
import { randomBytes } from "node:crypto";
import { basename, dirname, resolve } from "node:path";
import type { RootName } from "../../../kernel/storage/io/syscall-types.ts";
import { defineCommand } from "../command.ts";
import { SYSEXIT } from "../session/exit-status.ts";
import { withTrustedKeys } from "../session/load-credentials.ts";
import { createFetchProgress } from "../output/plain/download-progress.ts";
import { jsonObject } from "../../client/report/json-schema.ts";
import { formatBytes, quoted } from "../../client/report/text-formatting.ts";
import { parseReadArguments } from "../args/path-arguments.ts";
import { DIR_OPTION, readOptions, required } from "../args/options.ts";
import { READ_STATUSES, printOrigin, VERIFICATION_REMARK } from "../output/entry-output.ts";
import { readImage } from "../../client/read/read-image.ts";
import { pluralise } from "../../plural.ts";
import { failRead } from "../output/failures.ts";
import { validateOutputDirectory, warnAboutLostExecutableBits } from "../../client/local/output-directory.ts";

export default defineCommand({
  options: {
    ...readOptions("30min"),
    dir: DIR_OPTION,
    output: required(
      "-o, --output <DIR>",
      "local directory to create; it appears only once the download is complete",
    ),
  },
  common: ["--dir", "--output"],
  examples: [
    "ciruela get -d /site/current -o ./copy web1",
    "ciruela get -d /site/current -o ./copy -t 2h web1 web2",
  ],
  remarks: [VERIFICATION_REMARK],
  statuses: {
    ...READ_STATUSES,
    [SYSEXIT.local]:
      "the output directory already exists, the local file system cannot store a name, or the local disk or stdout cannot be written",
  },
  parse: parseReadArguments,
  run: withTrustedKeys(async (command, reporter, trust, stop) => {
    const { path, output } = command;
    const problem = validateOutputDirectory(output);
    if (problem !== null)
      return reporter.fail("destination", `--output ${quoted(output)} ${problem}`, SYSEXIT.local);
    const target = resolve(output);
    const stage = randomBytes(4).toString("hex");
    const root = dirname(target) as RootName;
    const progress = createFetchProgress(command.json, reporter);
    const wanted = { kind: "tree", root, name: basename(target), stage } as const;
    const result = await readImage(path, wanted, command, trust, { stop, report: progress.report });
    progress.end();
    if (!result.ok) return failRead(command, reporter, path, result);
    await printOrigin(reporter, command, result, trust);
    const { totalBytes, entryCount, image } = result.index;
    warnAboutLostExecutableBits(path, result.index, reporter);
    reporter.data(
      `${quoted(output)}: ${pluralise(entryCount, "entry", "entries")}, ${formatBytes(totalBytes)}`,
      jsonObject("fetched", { output, image, entries: entryCount, bytes: totalBytes }),
    );
    return SYSEXIT.ok;
  }),
});
