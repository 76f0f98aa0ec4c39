/** Offers a versions directory to a new cluster whose source is server code, and otherwise warns about the default layout. */
import { existsSync, readdirSync } from "node:fs";
import type { ServerCode } from "../../../kernel/boundary/upload-events.ts";
import type { Files } from "../../../kernel/client/setup/files/managed-files.ts";
import { findServerCode, NAMES_MAX } from "../../../kernel/client/upload/uploader.ts";
import { keyOf, type VPath } from "../../../kernel/core/model/ids.ts";
import { describeMixedVersions } from "../../client/report/notices/layout-messages.ts";
import { versionsDirectoryOf } from "../../daemon/commands/init/default-files.ts";
import { tryOr } from "../../process/io/os-error.ts";
import { promptFor, warn } from "./progress.ts";
import { baseDirectoriesOf } from "./server-layout.ts";
import type { Session } from "./session.ts";

/** The source need not exist before the first build. Its first `sync` then warns instead. */
function findCodeIn({ command, target }: Session): ServerCode | null {
  const source = target === null ? (command.source ?? ".") : target.source;
  if (source === null) return null;
  const list = (directory: string, isDirectory: boolean): readonly string[] =>
    tryOr([], () => readdirSync(source + directory, { withFileTypes: true }))
      .flatMap((each) => (each.isDirectory() === isDirectory ? each.name : []))
      .toSorted()
      .slice(0, NAMES_MAX);
  return findServerCode({
    has: (path) => existsSync(source + path),
    filesIn: (directory) => list(directory, false),
    topDirectories: () => list("", true).map((name) => `/${name}`),
  });
}

/** Returns true if the user wants a versions directory for the base directory of a new cluster. */
export async function offerVersionsDirectory(path: VPath, session: Session): Promise<boolean> {
  const { command, reporter } = session;
  const code = findCodeIn(session);
  if (code === null) return false;
  const prompt = command.yes || command.dryRun ? undefined : promptFor(command);
  if (prompt !== undefined)
    return prompt(
      `The source has ${code.language} code (${code.file}), which can mix the files of two versions during a deployment. Give each version its own directory in ${versionsDirectoryOf(keyOf(path))} (recommended)?`,
    );
  warn(reporter, "no_versions_directory", describeMixedVersions(path, code, "the servers have"));
  return false;
}

/** Warns if a new target deploys server code to an existing cluster, whose layout only an edit may change. */
export function checkVersionsDirectory(path: VPath, files: Files, session: Session): void {
  const base = baseDirectoriesOf(files).find(({ name }) => name === keyOf(path));
  const code = base?.roots.length === 1 ? findCodeIn(session) : null;
  if (code !== null)
    warn(session.reporter, "no_versions_directory", describeMixedVersions(path, code, "the servers have"));
}
