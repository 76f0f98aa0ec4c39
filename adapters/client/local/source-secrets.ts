/** Finds the secrets in a scanned source that the user has not named in a negated pattern. */
import { realpathSync, statSync } from "node:fs";
import { sep } from "node:path";
import type { ExposedFile } from "../../../kernel/client/deployment/guards.ts";
import { type ByteString, bytesOf } from "../../../kernel/core/base/text.ts";
import type { ExclusionRules } from "../../../kernel/storage/source/exclusions.ts";
import { tryOr } from "../../process/io/os-error.ts";
import type { EntryTable } from "./entry-table.ts";
import { createPackageTest, isInPackageDirectory } from "./installed-packages.ts";
import { createConsentTest } from "./named-entries.ts";
import { findOwnerOnlyEntries } from "./permission-exposure.ts";
import { examineSuspects, listSuspects, readSuspect } from "./sensitive-files.ts";

export type ScannedSource = {
  readonly source: string;
  readonly rules: ExclusionRules;
  readonly table: EntryTable;
  /** The entries that are not world-readable. The contents of such a directory need not be listed. */
  readonly closed: readonly ByteString[];
};

/** `hf download --local-dir` writes the list of a model's files with mode 0600. Its token is elsewhere. */
const MODEL_LISTING = /\/\.cache\/huggingface\/trees\/\w+\.json$/;

export function localFileOf(source: string, path: ByteString): Buffer {
  return Buffer.concat([Buffer.from(source), bytesOf(path)]);
}

export function findSourceSecrets(
  { source, rules, table, closed }: ScannedSource,
  copiesOutsideLinks: boolean,
): readonly ExposedFile[] {
  const fileOf = (path: ByteString): Buffer => localFileOf(source, path);
  const isInPackage = createPackageTest(table);
  // A workspace links its own packages into `node_modules`, and a copy of one has the user's own files.
  const isWorkspaceCopy = (path: ByteString): boolean =>
    copiesOutsideLinks &&
    isInPackageDirectory(path) &&
    !isInPackageDirectory(tryOr("", () => realpathSync(fileOf(path)).replaceAll(sep, "/")));
  const isInstalled = (path: ByteString): boolean => isInPackage(path) && !isWorkspaceCopy(path);
  const secrets = examineSuspects(listSuspects(table, isInstalled), (path) => readSuspect(fileOf(path)));

  const reported = new Set(secrets.map(({ path }) => path));
  const modeOf = (path: ByteString): number => tryOr(0, () => statSync(fileOf(path)).mode);
  const ownerOnly = findOwnerOnlyEntries(table, closed, modeOf)
    .filter((path) => !reported.has(path) && !isInstalled(path) && !MODEL_LISTING.test(path))
    .map((path): ExposedFile => ({ path, cause: "owner_only" }));

  const isIntended = createConsentTest(rules);
  return [...secrets, ...ownerOnly].filter(({ path }) => !isIntended(path, false) && !isIntended(path, true));
}
