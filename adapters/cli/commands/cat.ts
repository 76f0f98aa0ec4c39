/** `ciruela cat`: writes one file of a deployed image to stdout. */
import { errorResult } from "../../../kernel/core/base/result.ts";
import { defineCommand } from "../command.ts";
import { SYSEXIT } from "../session/exit-status.ts";
import { withTrustedKeys } from "../session/load-credentials.ts";
import { jsonObject } from "../../client/report/json-schema.ts";
import { quoted, textOfPath } from "../../client/report/text-formatting.ts";
import { combineResults, parseDirOption, parseFileOption } from "../args/path-arguments.ts";
import { parseEntryPoints } from "../args/hosts.ts";
import {
  DIR_OPTION,
  optional,
  parseImageIdPrefix,
  readOptions,
  required,
  type OptionValues,
} from "../args/options.ts";
import { READ_STATUSES, printOrigin, VERIFICATION_REMARK } from "../output/entry-output.ts";
import { readImage } from "../../client/read/read-image.ts";
import { findKeptVersion, formatSignedBy, readVersionIndex } from "../../client/read/version-history.ts";
import { failRead, failWithReason } from "../output/failures.ts";

const OPTIONS = {
  ...readOptions("30s"),
  dir: DIR_OPTION,
  file: required("-f, --file <PATH>", "file to print, such as /data.json"),
  image: optional(
    "--version <ID>",
    "image ID or commit of a kept version, from `ciruela history` (default: the live version)",
    parseImageIdPrefix,
  ),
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
    const wanted = { kind: "file", file, mustExist: true } as const;
    const kept =
      command.image === null ? null : await findKeptVersion(command, command.image, trust, reporter);
    if (kept?.ok === false) return failWithReason(reporter, kept.code, kept.detail);
    const result = await (kept === null
      ? readImage(path, wanted, command, trust)
      : readVersionIndex(command, kept.value, wanted));
    if (!result.ok) return failRead(command, reporter, `${path} ${quoted(textOfPath(file))}`, result);
    if (kept === null) await printOrigin(reporter, command, result, trust);
    else reporter.note(`from ${kept.value.image}, ${formatSignedBy(kept.value)}`);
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
