/**
 * Warns before a command publishes a stored version that contains sensitive files, as `sync` does for a source.
 *
 * The check must not hold up an emergency rollback, so it skips whatever it cannot read quickly, with a warning.
 */
import { writeFileSync } from "node:fs";
import type { HistoryVersion } from "../../../kernel/client/deployment/history.ts";
import type { ReadResult } from "../../../kernel/client/read/reader.ts";
import { findFile, firstBlockOf } from "../../../kernel/core/index/accessors.ts";
import type { IndexBody } from "../../../kernel/core/index/builder.ts";
import type { VPath } from "../../../kernel/core/model/ids.ts";
import { removeQuietly } from "../../disk/remove-directory.ts";
import type { PlaceContext } from "../deployment/command.ts";
import { printable, quoted, shortId, textOfPath } from "../report/text-formatting.ts";
import {
  findSensitiveEntries,
  type SourceEntry,
  summariseNames,
  suspectEntriesOf,
} from "../local/sensitive-files.ts";
import { createTemporaryDirectory, runWithCleanup } from "../local/temporary-directory.ts";
import { NO_TRUST } from "../trust/trusted-keys.ts";
import { createPathStager } from "../local/staged-paths.ts";
import { printWarning } from "../report/reporter.ts";
import { type ReadSource, readSourceOf } from "./read-image.ts";

const READ_TIMEOUT_MS = 3_000;
const DOWNLOADS_MAX = 1_000;
const NO_RULES = { files: [], overrides: [] };

export async function warnAboutSensitiveFiles(
  { command: { dryRun }, settings, reporter }: PlaceContext,
  version: HistoryVersion,
  read: ReadResult,
  published: IndexBody | null,
): Promise<void> {
  const { path } = settings;
  const name = `version ${shortId(version.image)} of ${printable(path)}`;
  const warn = (reason: "sensitive_file" | "sensitive_unchecked", message: string): void =>
    printWarning(reporter, { reason, message, path, image: version.image });
  const warnUnchecked = (): void =>
    warn("sensitive_unchecked", `could not check all of ${name} for sensitive files, such as private keys`);
  const from = readSourceOf(settings, READ_TIMEOUT_MS);
  if (!read.ok) return warnUnchecked();
  const suspects = [...suspectEntriesOf(published ?? read.index)];
  if (suspects.length === 0) return;
  const temporary = createTemporaryDirectory("ciruela-check-");
  if (!temporary.ok) return warnUnchecked();
  const directory = temporary.value;
  const found = await runWithCleanup(
    async () => {
      const small = suspects.filter(({ size }) => size !== null && size > 0 && size <= read.index.blockBytes);
      const source = { ...from, entryPoints: version.sources, asksOthers: false, version: version.image };
      const files = small.slice(0, DOWNLOADS_MAX);
      if (files.length > 0 && !(await downloadFiles(path, source, read.text, files, directory)))
        warnUnchecked();
      return findSensitiveEntries(directory, suspects, NO_RULES);
    },
    () => removeQuietly(directory),
  );
  for (const [{ description }, paths] of found) {
    const files = `${summariseNames(paths, (each) => quoted(textOfPath(each)))} in ${name}`;
    const message = `${dryRun ? "would publish" : "publishing"} ${description}: ${files}; if this is not intended, deploy a version without them, or use \`ciruela patch --remove\``;
    warn("sensitive_file", message);
  }
}

/** Copies files of one block each into a directory. Returns false if any of them cannot be read or written. */
async function downloadFiles(
  path: VPath,
  source: ReadSource,
  text: Uint8Array,
  files: readonly SourceEntry[],
  directory: string,
): Promise<boolean> {
  const { openVersion } = await import("../blocks/open-version.ts");
  const opened = await openVersion(path, source, NO_TRUST, { text, deadlineMs: source.deadlineMs });
  if (!opened.ok) return false;
  const version = opened.value;
  const { index } = version;
  const localPathOf = createPathStager(directory);
  const results = await Promise.allSettled(
    files.map(async (file) => {
      const block = firstBlockOf(index, findFile(index, file.path));
      const bytes = Buffer.concat(await version.read(block, 1, block + 1));
      writeFileSync(localPathOf(file.path), bytes);
    }),
  );
  version.close();
  return results.every(({ status }) => status === "fulfilled");
}
