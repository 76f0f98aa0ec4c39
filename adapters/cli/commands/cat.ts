/** `ciruela cat`: writes one file of a deployed image to stdout. */
import { errorResult } from "../../../kernel/core/base/result.ts";
import { defineCommand } from "../command.ts";
import { SYSEXIT } from "../session/exit-status.ts";
import { withTrustedKeys } from "../session/load-credentials.ts";
import { jsonObject } from "../../client/report/json-schema.ts";
import { quoted, textOfPath } from "../../client/report/text-formatting.ts";
import { combineResults, parseDirOption, parseFileOption } from "../args/path-arguments.ts";
import { parseEntryPoints } from "../args/hosts.ts";
import { DIR_OPTION, readOptions, required, type OptionValues } from "../args/options.ts";
import { READ_STATUSES, printOrigin, VERIFICATION_REMARK } from "../output/entry-output.ts";
import { readImage } from "../../client/read/read-image.ts";
import { failRead } from "../output/failures.ts";

const OPTIONS = {
  ...readOptions("30s"),
  dir: DIR_OPTION,
  file: required("-f, --file <PATH>", "file to print, such as /data.json"),
};

export default defineCommand({
  options: OPTIONS,
  common: ["--dir", "--file"],
  examples: [
    "ciruela cat -d /site/current -f /data.json web1",
    "ciruela cat -d /site/current -f /data.json --trusted-keys deploy.pub web1",
  ],
  remarks: [VERIFICATION_REMARK],
  statuses: READ_STATUSES,
  parse,
  run: withTrustedKeys(async (command, reporter, trust) => {
    const { path, file } = command;
    const result = await readImage(path, { kind: "file", file, mustExist: true }, command, trust);
    if (!result.ok) return failRead(command, reporter, `${path} ${quoted(textOfPath(file))}`, result);
    await printOrigin(reporter, command, result, trust);
    const { bytes = new Uint8Array(), executable = false } = result.file ?? {};
    const metadata = { path: textOfPath(file), executable, size: bytes.length };
    reporter.bytes(bytes, () =>
      jsonObject("file", { ...metadata, base64: Buffer.from(bytes).toString("base64") }),
    );
    return SYSEXIT.ok;
  }),
});

function parse({ dir, file }: OptionValues<typeof OPTIONS>, hosts: readonly string[]) {
  return combineResults({
    entryPoints: parseEntryPoints(hosts),
    path: parseDirOption(dir),
    file: file === "/" ? errorResult("destination", '--file "/" is not a file') : parseFileOption(file),
  });
}
