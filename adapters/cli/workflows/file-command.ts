/** The parts that `ciruela edit` and `ciruela put-file` share: their arguments and exit statuses. */
import { errorResult } from "../../../kernel/core/base/result.ts";
import { uploadExitStatusOf } from "../../../kernel/client/outcome/exit-status.ts";
import { combineResults, parseFileOption } from "../args/path-arguments.ts";
import { parseRequiredClusters } from "../args/hosts.ts";
import { parseDestination } from "../../client/input/paths.ts";
import { EXIT, EXIT_BY_ERROR, LEGACY_STATUSES } from "../session/exit-status.ts";
import { changeFile } from "../../client/update/change-file.ts";

export const FILE_COMMAND_STATUSES = {
  ...LEGACY_STATUSES,
  [EXIT.upload]:
    "the path or file does not exist, `--file` is a directory, the current version is signed by a revoked key or not by a key in `--trusted-keys`, another change was deployed first, a server rejected the upload, no server responded, or the deadline passed",
};

export function parseFileCommand(
  { dir, file, multiple }: { readonly dir: string; readonly file: string; readonly multiple: boolean },
  hosts: readonly string[],
) {
  const path = parseDestination(dir);
  return combineResults({
    path: path.ok
      ? path
      : errorResult("destination", `--dir: ${path.detail}; for example: --dir ${path.code}`),
    file: parseFileOption(file, "is not the path of a file in the directory"),
    clusters: parseRequiredClusters(hosts, multiple),
  });
}

export async function runFileCommand(...args: Parameters<typeof changeFile>): Promise<number> {
  const [, reporter] = args;
  const result = await changeFile(...args);
  if (result.kind === "uploaded") return uploadExitStatusOf(result.ended);
  if (result.kind === "unchanged") {
    reporter.note(result.message);
    return EXIT.ok;
  }
  const { code, message } = result;
  if (code === "keys") return reporter.fail(code, message, EXIT_BY_ERROR.keys);
  return reporter.fail(
    code,
    message,
    code === "source" || code === "broken_source" ? EXIT_BY_ERROR.source : EXIT.upload,
  );
}
