/** `ciruela put-file`: adds one local file to a deployed image, or replaces an existing file. */
import { chmodSync, statSync } from "node:fs";
import type { Report } from "../../../kernel/report.ts";
import { errnoOf } from "../../os-error.ts";
import { command } from "../command.ts";
import { EXIT, EXIT_OF, OLD_STATUSES } from "../exit.ts";
import { signing } from "../opening.ts";
import { quoted } from "../output/text.ts";
import type { Voice } from "../output/voice.ts";
import {
  CONDITIONAL_REMARK,
  DIR,
  hidden,
  OLD_IMAGE,
  PLAIN,
  REDO,
  required,
  TRUSTED_BASE,
  UPLOAD_OPTIONS,
} from "../words/options.ts";
import { type Changed, changeFile, parseFileCommand, stagingSentence } from "../steps/change-file.ts";
import { isClosed } from "../steps/closed.ts";
import { copyContent } from "../steps/copy-content.ts";
import { awaitRescan, awaitSettling, hasChanged, observeLocal } from "../steps/local-snapshot.ts";

const SOURCE = required("-s, --source <FILE>", "local file to upload");

export default command({
  options: {
    ...UPLOAD_OPTIONS,
    dir: DIR,
    local: { ...SOURCE, options: [...SOURCE.options, hidden("--source-file <FILE>", "same as --source")] },
    file: required("-f, --file <PATH>", "destination within the deployed directory, such as /data.json"),
    redo: REDO,
    oldImage: OLD_IMAGE,
    trustedKeys: TRUSTED_BASE,
    plain: PLAIN,
  },
  common: ["--dir", "--source", "--file", "--identity", "--redo"],
  examples: [
    "ciruela put-file -d /site/current -s rates.json -f /rates.json web1",
    "./make-rates | ciruela put-file -d /site/current -s /dev/stdin -f /rates.json --redo 5 web1",
  ],
  remarks: [CONDITIONAL_REMARK],
  statuses: {
    ...OLD_STATUSES,
    [EXIT.ok]: "the upload succeeded",
    [EXIT.destination]:
      "a path is invalid, the local file cannot be read or keeps changing, or temporary files cannot be written",
    [EXIT.upload]:
      "the path or file does not exist, `--file` is a directory, the current version is not signed by a key in `--trusted-keys`, another change was deployed first, a server rejected the upload, no server responded, or the deadline passed",
  },
  uploads: true,
  exits: EXIT_OF,
  parse: parseFileCommand,
  run: signing(async (command, voice, keys) => {
    const { local } = command;
    const wrong = wrongLocal(local);
    if (wrong !== null) return voice.fail("source", wrong, EXIT_OF.source);
    return changeFile(command, voice, keys, {
      mustExist: false,
      canPrompt: false,
      // Copy the source only on the first attempt, because it may be a pipe that cannot be read again.
      prepare: async ({ staged }, before) => (before === null ? take(local, staged, voice) : null),
      rewriteReport: (report) => ofFile(report, local),
    });
  }),
});

/**
 * Copies the local file and its executable bit, retrying if the file changes during the copy. Returns a failure, or
 * null on success.
 */
async function take(local: string, staged: string, voice: Voice): Promise<Changed | null> {
  try {
    for (let attempt = 1; ; attempt++) {
      const entry = observeLocal(Buffer.from(local), true);
      await copyContent(local, staged);
      chmodSync(staged, (entry.stats.mode & 0o100) === 0 ? 0o644 : 0o755);
      await awaitSettling(attempt);
      if (!entry.stats.isFile() || !hasChanged(entry, staged)) return null;
      const message = await awaitRescan(entry.file, attempt, voice);
      if (message !== null) return { kind: "failed", code: "source", message };
    }
  } catch (error) {
    if (stagingSentence(staged, error) !== null) throw error;
    return { kind: "failed", code: "source", message: unreadableSentence(local, error) };
  }
}

/** If the user's file is not world-readable, adds it to the scan report so that the private-file warning names it. */
function ofFile(report: Report, local: string): Report {
  if (report.type !== "scanned") return report;
  try {
    if (!isClosed(statSync(local))) return report;
  } catch {
    return report; // The file is already copied, so only the warning is lost.
  }
  return { ...report, source: local, closed: [local], closedCount: 1 };
}

/**
 * Returns the reason why the source file cannot be used, or null. Pipes such as `/dev/stdin` and `<(command)` are
 * allowed.
 */
function wrongLocal(file: string): string | null {
  try {
    return statSync(file).isDirectory() ? `--source ${quoted(file)} is a directory: specify a file` : null;
  } catch (error) {
    return unreadableSentence(file, error);
  }
}

function unreadableSentence(file: string, error: unknown): string {
  return `--source ${quoted(file)} cannot be read (${errnoOf(error)}): check that it exists and is readable`;
}
