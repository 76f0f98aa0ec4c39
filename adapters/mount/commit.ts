/**
 * Uploads the changes of a mounted directory as a single conditional replace of the current version. Only changed
 * blocks are read and sent.
 */
import { join } from "node:path";
import { blocksOf } from "../../kernel/index/builder.ts";
import { BLOCKS_MAX, ENTRIES_MAX } from "../../kernel/index/limits.ts";
import { BLOCK_BYTES } from "../../kernel/index/packed.ts";
import type { Report } from "../../kernel/report.ts";
import { SOURCE_EMPTY } from "../../kernel/client/uploader.ts";
import { printTree } from "../cli/steps/local-index.ts";
import { isOfWriting, leaveAfter } from "../cli/steps/temporary.ts";
import { EXIT_OF_READING, SYSEXIT } from "../cli/exit.ts";
import { READING_REASONS, sentenceOf, SOURCE_REASONS } from "../cli/output/reasons.ts";
import { printable, quoted, textOfPath } from "../cli/output/text.ts";
import type { Voice } from "../cli/output/voice.ts";
import { ErrnoError } from "../disk/libc.ts";
import type { SigningKey } from "../keys/private.ts";
import { describeOsError, errnoOf, osErrorName, removeQuietly } from "../os-error.ts";
import { changedTree } from "./changed-tree.ts";
import { isSameTree, withVersion } from "./client-blocks.ts";
import type { Draft } from "./draft.ts";
import { keepBlocks } from "./keep-blocks.ts";
import { lossOf, lossSentence } from "./lost-files.ts";
import { type CommitEnd, failed, type Mounted, upload } from "./rounds.ts";
import { type CommitOptions, serversOf } from "./servers.ts";

export type { CommitOptions } from "./servers.ts";
export type { CommitEnd } from "./rounds.ts";

const NAMES_MAX = 100; // Maximum number of private files to name in a report, as for an ordinary upload.
/** Name of the scratch file for partly modified blocks, which exists in the changes directory during an upload. */
const COMPLETED = "completed";

/**
 * Uploads a mount's changes. Reports progress, warnings and errors, but leaves it to the caller to report success.
 * @param serversFor  lets tests substitute fake servers
 */
export async function commitChanges(
  options: CommitOptions,
  mounted: Mounted,
  voice: Voice,
  keys: readonly SigningKey[],
  serversFor: typeof serversOf = serversOf,
): Promise<CommitEnd> {
  const { directory, version, changes, draft } = mounted;
  const { index } = version;
  // An earlier upload may have reached the servers, so undoing its changes locally is itself a change to upload.
  const wasSent = mounted.uploadLog.hasAttempts(index.image);
  if (!draft.isChanged && !wasSent) return unchanged(voice, directory);
  if (index.hashName !== "blake2b/256" || index.blockBytes !== BLOCK_BYTES)
    return failed(
      voice,
      "unsupported",
      `${options.path}: ${sentenceOf(READING_REASONS.unsupported)}`,
      SYSEXIT.data,
    );
  if (!fitsInIndex(draft, index.blockBytes))
    return failed(
      voice,
      "index_too_large",
      `${quoted(directory)}: ${sentenceOf(SOURCE_REASONS.index_too_large)}; ${mounted.keptMessage}`,
      SYSEXIT.data,
    );
  const loss = options.allowEmpty ? null : lossOf(index, draft);
  if (loss !== null) {
    const todo = `add --allow-empty to upload it anyway, or run \`ciruela mount discard\` to restore the files`;
    const message = `${lossSentence(directory, options.path, loss)}: nothing was uploaded; ${todo}`;
    return failed(voice, SOURCE_EMPTY, message, SYSEXIT.data);
  }
  const completed = join(changes, COMPLETED);
  const attempt = async (): Promise<CommitEnd> => {
    try {
      const own = await changedTree(version, draft, {
        changes,
        completed,
        onProgress: scanTeller(mounted, voice),
      });
      if (isSameTree(index, own.tree) && !wasSent) return unchanged(voice, directory);
      const printed = await printTree(own.tree);
      const servers = serversFor(options, {
        changes,
        reporter: voice,
        keys,
        storage: (disk) => withVersion(disk, version),
        adaptReport: (report) => ofMount(report, mounted),
      });
      const end = await upload(options, mounted, { ...own, printed }, servers, voice);
      if (end.kind === "made") await keepBlocks(own, changes, mounted.cacheBytes);
      return end;
    } catch (error) {
      return troubleOf(error, options, mounted, voice);
    }
  };
  return leaveAfter(attempt, () => removeQuietly(completed));
}

function fitsInIndex({ entries }: Draft, blockBytes: number): boolean {
  const blocks = entries.reduce(
    (sum, entry) => sum + (entry.kind === "file" ? blocksOf(entry.size, blockBytes) : 0),
    0,
  );
  return entries.length <= ENTRIES_MAX && blocks <= BLOCKS_MAX;
}

function unchanged(voice: Voice, directory: string): CommitEnd {
  voice.note(`${quoted(directory)} has no changes: nothing was uploaded`);
  return { kind: "unchanged", status: SYSEXIT.ok };
}

/** Maps the errno of a failed read from the version to the reason code that other commands report. */
const OF_VERSION = new Map([
  ["ESTALE", "gone"],
  ["ETIMEDOUT", "deadline"],
  ["EIO", "unreachable"],
] as const);

/**
 * Reports an I/O error from a local file or from the version as a failed commit. Any other error is a bug and is
 * rethrown.
 */
function troubleOf(
  error: unknown,
  { path }: CommitOptions,
  { keptMessage: kept, changes }: Mounted,
  voice: Voice,
): CommitEnd {
  if (error instanceof ErrnoError) {
    const code = OF_VERSION.get(error.errno as "EIO") ?? "unreachable";
    const what =
      code === "gone"
        ? "a modified file needs data from the mounted version, which no server has any more"
        : "the unmodified part of a modified file cannot be downloaded from the servers";
    return failed(voice, code, `${printable(path)}: ${code}: ${what}; ${kept}`, EXIT_OF_READING[code]);
  }
  if (osErrorName(error) === null) throw error;
  const errno = errnoOf(error);
  if (isOfWriting(error))
    return failed(
      voice,
      "local_disk",
      `${quoted(changes)} cannot be written (${errno}): free some disk space; ${kept}`,
      SYSEXIT.local,
    );
  return failed(
    voice,
    "source",
    `${quoted(changes)} cannot be used (${describeOsError(error)}): check the disk; ${kept}`,
    SYSEXIT.local,
  );
}

/**
 * Adapts a scan report for a mount: names the mounted directory instead of the changes directory, and lists its private
 * files.
 */
function ofMount(report: Report, { directory: source, draft: { privatePaths: closed } }: Mounted): Report {
  if (report.type === "scan") return { ...report, source };
  if (report.type !== "scanned") return report;
  const names = closed.slice(0, NAMES_MAX).map((each) => textOfPath(each));
  return { ...report, source, closed: names, closedCount: closed.length };
}

/** Returns a throttled callback that reports hashing progress in the same form as an ordinary source scan. */
function scanTeller(
  { directory, draft }: Mounted,
  voice: Voice,
): (bytes: number, bytesTotal: number) => void {
  let toldAt = performance.now();
  return (bytes, bytesTotal) => {
    if (performance.now() - toldAt < voice.progressMs) return;
    toldAt = performance.now();
    voice.report({ type: "scan", source: directory, bytes, bytesTotal, files: draft.entries.length });
  };
}
