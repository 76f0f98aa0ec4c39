/**
 * Locates the user's home, configuration and cache directories by the conventions of each operating system.
 *
 * `HOME` and the XDG variables take precedence everywhere, so that one script can isolate the client on any system. On
 * macOS, configuration is in `~/.config`, as it is for Git, because users edit it in a terminal.
 */
import { posix, win32 } from "node:path";
import type { Environment } from "./platform.ts";

const APPLICATION = "ciruela";

/** Returns the home directory, or null if the environment names none. */
export function homeDirectoryOf(environment: Environment, platform = process.platform): string | null {
  return environment["HOME"] || (platform === "win32" && environment["USERPROFILE"]) || null;
}

/** Returns the directory of `known_clusters` and `trusted_keys`, or null if the user has no home directory. */
export function configDirectoryOf(environment: Environment, platform = process.platform): string | null {
  const variables = platform === "win32" ? ["XDG_CONFIG_HOME", "APPDATA"] : ["XDG_CONFIG_HOME"];
  return applicationDirectory(environment, platform, variables, ".config");
}

/** Returns the client's cache directory, or null if the user has no home directory. */
export function cacheDirectoryOf(environment: Environment, platform = process.platform): string | null {
  const variables = platform === "win32" ? ["XDG_CACHE_HOME", "LOCALAPPDATA"] : ["XDG_CACHE_HOME"];
  return applicationDirectory(
    environment,
    platform,
    variables,
    platform === "darwin" ? "Library/Caches" : ".cache",
  );
}

function applicationDirectory(
  environment: Environment,
  platform: NodeJS.Platform,
  variables: readonly string[],
  belowHome: string,
): string | null {
  const paths = platform === "win32" ? win32 : posix;
  // The XDG Base Directory Specification requires us to ignore a relative path.
  const base = variables.map((name) => environment[name] ?? "").find((path) => paths.isAbsolute(path));
  if (base !== undefined) return paths.join(base, APPLICATION);
  const home = homeDirectoryOf(environment, platform);
  return home === null ? null : paths.join(home, belowHome, APPLICATION);
}
