/** Writes content from memory to a temporary directory, from which it is uploaded. */
import { writeFileSync } from "node:fs";
import type { ByteString } from "../../../kernel/core/base/text.ts";
import { setExecutable } from "../../disk/portable/file-modes.ts";
import { removeQuietly } from "../../disk/remove-directory.ts";
import { createPathStager } from "../local/staged-paths.ts";
import { createTemporaryDirectory, runWithCleanup } from "../local/temporary-directory.ts";
import { textOfPath } from "../report/text-formatting.ts";
import { describeStagingError } from "../update/change-file.ts";
import { CiruelaError, unwrap } from "./error.ts";
import type { NamedFile } from "../local/rewritten-warnings.ts";

type StagedFile = readonly [file: ByteString, bytes: Buffer, isExecutable?: boolean];

/** Writes files to a private temporary directory, which exists while `use` runs. */
export function withStagedFiles<Value>(
  files: Iterable<StagedFile>,
  use: (directory: string) => Promise<Value>,
): Promise<Value> {
  const directory = unwrap(createTemporaryDirectory("ciruela-files-"));
  const run = (): Promise<Value> => {
    stageFiles(directory, files);
    return use(directory);
  };
  return runWithCleanup(run, () => removeQuietly(directory));
}

export function namedFilesOf(files: Iterable<StagedFile>): readonly NamedFile[] {
  return Array.from(files, ([path, content]) => ({ path, size: content.length, content }));
}

export function stageFiles(directory: string, files: Iterable<StagedFile>): void {
  const localPathOf = createPathStager(directory);
  for (const [file, bytes, isExecutable] of files)
    try {
      const local = localPathOf(file);
      writeFileSync(local, bytes);
      if (isExecutable === true) setExecutable(local, true);
    } catch (error) {
      const message = describeStagingError(textOfPath(file), error);
      throw message === null ? error : new CiruelaError("source", message, { cause: error });
    }
}
