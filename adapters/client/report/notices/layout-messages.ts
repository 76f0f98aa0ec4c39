/** The warning about server code in the default layout, which `setup` and a path's first deployment share. */
import type { ServerCode } from "../../../../kernel/boundary/upload-events.ts";
import { keyOf, type VPath } from "../../../../kernel/core/model/ids.ts";
import { printable, quoted } from "../text-formatting.ts";

/** @param subject  the servers and their verb, such as "web1 has" */
export function describeMixedVersions(path: VPath, { language, file }: ServerCode, subject: string): string {
  const key = printable(keyOf(path));
  return `${printable(path)} gets ${language} code (${quoted(file)}), but ${subject} no versions directory for /${key}, so a running program can mix the files of two versions: add \`directories: {${key}: {versions-directory: /srv/ciruela/${key}-versions}}\` to server.yaml, and run \`ciruela setup\` or restart the servers; see docs/reference/versions-directory.md`;
}
