/**
 * Warns about base directories that are missing or inaccessible. The server starts anyway and waits for them, because a
 * disk may be mounted later.
 */
import { accessSync, constants, statSync } from "node:fs";
import { join } from "node:path";
import { errnoOf } from "../../../process/io/os-error.ts";
import { type LoadedConfig, locateOption } from "../load-config.ts";
import type { Environment } from "../../../process/platform.ts";
import {
  NOT_EXPANDED_MESSAGE,
  type ConfigProblem,
  quoteForMessage,
  SHELL_EXPANSION,
} from "../../../config/config-problem.ts";

/** Returns a warning for each unusable base directory. `path` is the configuration directory. */
export function baseDirectoryWarnings(
  path: string,
  { directories, locators }: Pick<LoadedConfig, "directories" | "locators">,
): readonly ConfigProblem[] {
  return directories.flatMap(({ key, root }) => {
    const error = checkBaseDirectory(root);
    if (error === null) return [];
    const position = locateOption(locators, join(path, "configs", `${key}.yaml`), ["directory"]);
    return [{ ...position, what: `directory ${quoteForMessage(root)}: ${error[0]}`, remedy: error[1] }];
  });
}

function checkBaseDirectory(root: string): readonly [what: string, remedy: string] | null {
  try {
    if (!statSync(root).isDirectory()) return ["not a directory", "specify a directory"];
    accessSync(root, constants.R_OK | constants.W_OK | constants.X_OK);
    return null;
  } catch (error) {
    const code = errnoOf(error);
    if (code === "ENOENT" && SHELL_EXPANSION.test(root))
      return ["no such directory", `${NOT_EXPANDED_MESSAGE}, so use an absolute path`];
    return describeHiddenDirectory(root, code, process.env) ?? describeAccessError(code);
  }
}

/** Describes a directory that the packaged systemd unit hides, or returns null. systemd sets INVOCATION_ID for a service. */
export function describeHiddenDirectory(
  root: string,
  code: string,
  environment: Environment,
): readonly [what: string, remedy: string] | null {
  if (environment["INVOCATION_ID"] === undefined) return null;
  const isInHome = code === "EACCES" && /^\/(home|root|run\/user)(\/|$)/.test(root);
  const isInTmp = code === "ENOENT" && /^(\/var)?\/tmp\//.test(root);
  if (!isInHome && !isInTmp) return null;
  const [what, remedy] = describeAccessError(code);
  const setting = isInHome ? "ProtectHome" : "PrivateTmp";
  return [
    what,
    `set ${setting}=false and add it to ReadWritePaths= in the systemd unit and restart, or ${remedy}`,
  ];
}

/** Describes an access error. EROFS is common under systemd, where paths that the unit does not list are read-only. */
export function describeAccessError(code: string): readonly [what: string, remedy: string] {
  if (code === "ENOENT") return ["no such directory", "create it; the server uses it as soon as it exists"];
  if (code === "EROFS")
    return [
      "read-only",
      "remount it read-write, or add it to ReadWritePaths= in the systemd unit and restart",
    ];
  return [`cannot be used (${code})`, "give the server's user read and write access"];
}
