/** `ciruela put-file`: adds one local file to a deployed image, or replaces an existing file. */
import { createWriteStream, existsSync, statSync } from "node:fs";
import { pipeline } from "node:stream/promises";
import type { UploaderReport } from "../../../kernel/boundary/upload-events.ts";
import { errnoOf } from "../../process/io/os-error.ts";
import { defineCommand } from "../command.ts";
import { EXIT, EXIT_BY_ERROR } from "../session/exit-status.ts";
import { withSigningKeys } from "../session/load-credentials.ts";
import { quoted } from "../../client/report/text-formatting.ts";
import type { Reporter } from "../../client/report/reporter.ts";
import {
  ALLOW_EMPTY_PIPE_OPTION,
  CONDITIONAL_REMARK,
  DIR_OPTION,
  hidden,
  optional,
  PLAIN_OPTION,
  required,
  TRUSTED_BASE_OPTION,
  UPLOAD_OPTIONS,
  CHANGE_OPTIONS,
} from "../args/options.ts";
import { type FileChangeResult, describeStagingError } from "../../client/update/change-file.ts";
import { checkNamedFile, describeEmptyPipe } from "../../client/local/incomplete-files.ts";
import { isPrivateEntry } from "../../client/local/permission-exposure.ts";
import {
  awaitRescan,
  awaitSettling,
  hasLocalEntryChanged,
  isPipe,
  observeLocalEntry,
  copyContent,
} from "../workflows/patch/local-snapshot.ts";
import { setExecutable } from "../../disk/portable/file-modes.ts";
import { IS_WINDOWS } from "../../process/platform.ts";
import { parseFileCommand, runFileCommand, FILE_COMMAND_STATUSES } from "../workflows/file-command.ts";

const SOURCE_OPTION = required("-s, --source <FILE>", "local file to upload, or - for standard input");

export default defineCommand({
  options: {
    ...UPLOAD_OPTIONS,
    dir: DIR_OPTION,
    local: {
      ...SOURCE_OPTION,
      options: [
        ...SOURCE_OPTION.options,
        ...hidden(optional("--source-file <FILE>", "same as --source")).options,
      ],
    },
    file: required("-f, --file <PATH>", "destination within the deployed directory, such as /data.json"),
    allowEmpty: ALLOW_EMPTY_PIPE_OPTION,
    ...CHANGE_OPTIONS,
    trustedKeys: TRUSTED_BASE_OPTION,
    plain: PLAIN_OPTION,
  },
  common: ["--dir", "--source", "--file", "--identity", "--redo"],
  examples: [
    "ciruela put-file -d /site/current -s rates.json -f /rates.json web1",
    "./make-rates | ciruela put-file -d /site/current -s - -f /rates.json --redo 5 web1",
  ],
  remarks: [CONDITIONAL_REMARK],
  statuses: {
    ...FILE_COMMAND_STATUSES,
    [EXIT.ok]: "the upload succeeded",
    [EXIT.destination]:
      "a path is invalid, the local file cannot be read, keeps changing or is known to be broken, or temporary files cannot be written",
  },
  uploads: true,
  exits: EXIT_BY_ERROR,
  parse: parseFileCommand,
  run: withSigningKeys(async (command, reporter, keys) => {
    // Earlier releases read a file that is named "-".
    const local = command.local === "-" && !existsSync("-") ? "/dev/stdin" : command.local;
    const problem = validateSourceFile(local);
    if (problem !== null) return reporter.fail("source", problem, EXIT_BY_ERROR.source);
    return runFileCommand(command, reporter, keys, {
      mustExist: false,
      // Copy the local file only on the first upload attempt, because it may be a pipe that cannot be read again.
      prepare: async ({ staged }, before) =>
        before === null ? stageLocalFile(local, staged, command.allowEmpty, reporter) : null,
      rewriteReport: (report) => withPrivateFileWarning(report, local),
    });
  }),
});

/**
 * Copies the local file and its executable bit, retrying if the file changes during the copy. Returns a failure, or
 * null on success.
 */
async function stageLocalFile(
  local: string,
  staged: string,
  allowEmpty: boolean,
  reporter: Reporter,
): Promise<FileChangeResult | null> {
  const name = `--source ${quoted(local)}`;
  const refuse = (message: string): FileChangeResult => ({ kind: "failed", code: "broken_source", message });
  const checkPipe = (): FileChangeResult | null =>
    allowEmpty || statSync(staged).size > 0 ? null : refuse(describeEmptyPipe(name));
  try {
    if (isWindowsStdin(local))
      return await pipeline(process.stdin, createWriteStream(staged)).then(checkPipe);
    for (let attempt = 1; ; attempt++) {
      const entry = observeLocalEntry(Buffer.from(local), true);
      await copyContent(local, staged);
      setExecutable(staged, (entry.stats.mode & 0o100) !== 0);
      await awaitSettling(attempt);
      if (!entry.stats.isFile()) return isPipe(entry.stats) ? checkPipe() : null;
      const refusal = checkNamedFile(entry.file, name);
      if (refusal !== null) return refuse(refusal);
      if (!hasLocalEntryChanged(entry, staged)) return null;
      const message = await awaitRescan({ file: entry.file }, attempt, reporter);
      if (message !== null) return { kind: "failed", code: "source", message };
    }
  } catch (error) {
    if (describeStagingError(staged, error) !== null) throw error;
    return { kind: "failed", code: "source", message: formatUnreadableSource(local, error) };
  }
}

/**
 * If the local file is not world-readable, adds it to the scan report, so that the user is warned that it will be
 * readable on the servers.
 */
function withPrivateFileWarning(report: UploaderReport, local: string): UploaderReport {
  if (report.type !== "scanned") return report;
  try {
    if (!isPrivateEntry(statSync(local))) return report;
  } catch {
    return report; // The file is already copied, so only the warning is lost.
  }
  return { ...report, source: local, closed: [local], closedCount: 1 };
}

/**
 * Returns the reason why the source file cannot be used, or null. Pipes such as `/dev/stdin` and `<(command)` are
 * allowed.
 */
function validateSourceFile(file: string): string | null {
  if (isWindowsStdin(file)) return null;
  try {
    return statSync(file).isDirectory() ? `--source ${quoted(file)} is a directory: specify a file` : null;
  } catch (error) {
    return formatUnreadableSource(file, error);
  }
}

/** Windows has no path for stdin, so we accept the one that other systems use. */
function isWindowsStdin(file: string): boolean {
  return IS_WINDOWS && file === "/dev/stdin";
}

function formatUnreadableSource(file: string, error: unknown): string {
  return `--source ${quoted(file)} cannot be read (${errnoOf(error)}): check that it exists and is readable`;
}
