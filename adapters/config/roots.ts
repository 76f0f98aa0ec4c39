/**
 * Warns about base directories that are missing or inaccessible. The server starts anyway and waits for them, because a
 * disk may be mounted later.
 */
import { accessSync, constants, statSync } from "node:fs";
import { join } from "node:path";
import { errnoOf } from "../os-error.ts";
import { type Folder, placeIn } from "./folder.ts";
import { NOT_EXPANDED, type Problem, shown, UNEXPANDED } from "./problem.ts";

/** Returns a warning for each unusable base directory. `path` is the configuration directory. */
export function rootWarnings(
  path: string,
  { directories, locators: places }: Pick<Folder, "directories" | "locators">,
): readonly Problem[] {
  return directories.flatMap(({ key, root }) => {
    const what = rootTrouble(root);
    if (what === null) return [];
    const place = placeIn(places, join(path, "configs", `${key}.yaml`), ["directory"]);
    return [{ ...place, what: `directory ${shown(root)}: ${what[0]}`, remedy: what[1] }];
  });
}

function rootTrouble(root: string): readonly [what: string, remedy: string] | null {
  try {
    if (!statSync(root).isDirectory()) return ["not a directory", "specify a directory"];
    accessSync(root, constants.R_OK | constants.W_OK | constants.X_OK);
    return null;
  } catch (error) {
    const code = errnoOf(error);
    if (code === "ENOENT" && UNEXPANDED.test(root))
      return ["no such directory", `${NOT_EXPANDED}, so use an absolute path`];
    return closedRoot(code);
  }
}

/** Describes an access error. EROFS is common under systemd, where paths that the unit does not list are read-only. */
export function closedRoot(code: string): readonly [what: string, remedy: string] {
  if (code === "ENOENT") return ["no such directory", "create it; the server uses it as soon as it exists"];
  if (code === "EROFS")
    return ["read-only", "remount it read-write, or add it to ReadWritePaths= in the systemd unit"];
  return [`cannot be used (${code})`, "give the server's user read and write access"];
}
