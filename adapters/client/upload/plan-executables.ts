/**
 * Prepares the executable bits of the sources that a command scans (see `local/executable-bits.ts`). On Windows, this
 * first reads the versions that they replace.
 */
import { join } from "node:path";
import type { IndexBody } from "../../../kernel/core/index/builder.ts";
import type { PackedIndex } from "../../../kernel/core/index/packed.ts";
import type { VPath } from "../../../kernel/core/model/ids.ts";
import type { ReadErrorCode } from "../../../kernel/client/read/reader.ts";
import { errorResult, okResult, type Result } from "../../../kernel/core/base/result.ts";
import { IS_WINDOWS } from "../../process/platform.ts";
import { type Reporter, printWarning } from "../report/reporter.ts";
import { quoted, textOfPath } from "../report/text-formatting.ts";
import { buildIndex } from "../local/local-index.ts";
import { warnAboutUnmarkedPrograms } from "../local/unmarked-programs.ts";
import { readImage, type ReadSource, readSourceOf } from "../read/read-image.ts";
import { NO_TRUST } from "../trust/trusted-keys.ts";
import { type ExecutableMarker, markExecutables } from "../local/executable-bits.ts";
import { formatReadError } from "../read/read-errors.ts";
import type { UploadSettings } from "../settings.ts";

const READ_TIMEOUT_MS = 60_000;

export type ExecutableOptions = { readonly executable: readonly string[] };
type Upload = { readonly source: string; readonly path: VPath };

/**
 * Returns null if the local bits need no change. Fails if a version cannot be read, unless patterns say which files
 * are executable. A source with several destinations inherits the bits of all of them, because it has only one index.
 */
export async function planExecutables(
  uploads: readonly Upload[],
  clusters: readonly ReadSource[],
  patterns: readonly string[],
  reporter: Reporter,
): Promise<Result<ExecutableMarker | null, ReadErrorCode>> {
  if (!IS_WINDOWS && patterns.length === 0) return okResult(null);
  const warn = (message: string): void => printWarning(reporter, { reason: "executable_bits", message });
  const versions: { readonly source: string; readonly index: IndexBody }[] = [];
  for (const { source, path } of IS_WINDOWS ? uploads : [])
    for (const cluster of clusters) {
      const read = await readImage(path, { kind: "index" }, cluster, NO_TRUST);
      if (read.ok) versions.push({ source, index: read.index });
      if (read.ok || read.code === "nothing_there") continue;
      const cause = formatReadError(path, read, cluster.access.diagnostics);
      if (read.code === "unreachable" && patterns.length === 0) return errorResult(read.code, cause);
      const problem = `Windows keeps the executable bits of the current version, which cannot be read: ${cause}`;
      if (patterns.length === 0)
        return errorResult(
          read.code,
          `${problem}; or list every executable file with --executable ("!*" for none)`,
        );
      warn(`${problem}; only --executable determines the bits`);
    }
  return okResult((source, scanned) => {
    const replaced = versions.filter((each) => each.source === source).map(({ index }) => index);
    const { tree, undecided, unusedPatterns } = markExecutables(scanned, {
      patterns,
      replaced: IS_WINDOWS ? replaced : null,
    });
    for (const pattern of unusedPatterns)
      warn(`--executable ${quoted(pattern)} matches no file in ${quoted(source)}`);
    warnAboutUnmarkedPrograms(
      undecided,
      (path) => join(source, textOfPath(path)),
      "--executable PATTERN",
      reporter,
    );
    return tree;
  });
}

/** Like `planExecutables`, with the clusters and patterns of an upload command. */
export function planUploadExecutables(
  uploads: readonly Upload[],
  options: UploadSettings & ExecutableOptions,
  reporter: Reporter,
): ReturnType<typeof planExecutables> {
  const clusters = options.clusters.map((cluster) => ({
    ...readSourceOf(options, READ_TIMEOUT_MS, cluster),
    keepsIndex: options.cache === true,
  }));
  return planExecutables(uploads, clusters, options.executable, reporter);
}

/** Applies a marker to an index that is only compared, and never uploaded. */
export async function markIndex(
  mark: ExecutableMarker | null,
  source: string,
  index: PackedIndex,
): Promise<PackedIndex> {
  const tree = mark?.(source, index) ?? index;
  return tree === index ? index : buildIndex(tree);
}
