/**
 * Finds the secrets in a stored version, as `sync` does in a source.
 *
 * The check must not hold up an emergency rollback, so it reports whatever it cannot read quickly as unchecked.
 */
import type { ExposedFile } from "../../../kernel/client/deployment/guards.ts";
import type { StoredFiles } from "../../../kernel/client/deployment/request.ts";
import type { ByteString } from "../../../kernel/core/base/text.ts";
import { findFile, firstBlockOf } from "../../../kernel/core/index/accessors.ts";
import type { PlaceContext } from "../deployment/command.ts";
import { tableOfTree } from "../local/entry-table.ts";
import { createPackageTest } from "../local/installed-packages.ts";
import { createConsentTest } from "../local/named-entries.ts";
import { examineSuspects, listSuspects } from "../local/sensitive-files.ts";
import { destinationRulesOf } from "../local/source-exclusions.ts";
import { NO_TRUST } from "../trust/trusted-keys.ts";
import { readSourceOf } from "./read-image.ts";

const READ_TIMEOUT_MS = 3_000;
const DOWNLOADS_MAX = 1_000;

export async function findStoredSecrets(
  { command, settings }: PlaceContext,
  stored: StoredFiles,
): Promise<readonly ExposedFile[]> {
  const table = tableOfTree(stored.tree);
  const isInstalled = createPackageTest(table);
  const isIntended = createConsentTest(destinationRulesOf(command.project));
  const suspects = listSuspects(
    table,
    (path) => isInstalled(path) || isIntended(path, false) || isIntended(path, true),
  );
  const files = suspects.filter(({ cause }) => cause === null).map(({ path }) => path);
  const contents = await downloadFiles(settings, stored, files.slice(0, DOWNLOADS_MAX));
  return examineSuspects(suspects, (path) => contents.get(path) ?? null);
}

/** Returns the first block of each file that can be read, as Latin-1. */
async function downloadFiles(
  settings: PlaceContext["settings"],
  { read, sources }: StoredFiles,
  files: readonly ByteString[],
): Promise<ReadonlyMap<ByteString, string>> {
  const contents = new Map<ByteString, string>();
  if (files.length === 0) return contents;
  const { openVersion } = await import("../blocks/open-version.ts");
  const from = readSourceOf(settings, READ_TIMEOUT_MS);
  const source = { ...from, entryPoints: sources, asksOthers: false, version: read.index.image };
  const opened = await openVersion(settings.path, source, NO_TRUST, {
    text: read.text,
    deadlineMs: from.deadlineMs,
  });
  if (!opened.ok) return contents;
  const version = opened.value;
  await Promise.allSettled(
    files.map(async (path) => {
      const block = firstBlockOf(version.index, findFile(version.index, path));
      contents.set(path, Buffer.concat(await version.read(block, 1, block + 1)).toString("latin1"));
    }),
  );
  version.close();
  return contents;
}
