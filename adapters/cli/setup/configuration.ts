/**
 * The configuration that a joining host receives: that of a member, or a new one. It exists only in memory and on the
 * servers, because it includes the cluster key.
 */
import { basename, dirname } from "node:path/posix";
import { HOOK_EVENTS } from "../../../kernel/core/model/hook-events.ts";
import { newClusterKey } from "../../crypto/auth/cluster-key.ts";
import { formatNewConfiguration, isPackagedFile } from "../../daemon/commands/init/default-files.ts";
import { parseDirectoryFile } from "../../daemon/config/directory-file.ts";
import { parseServerFile } from "../../daemon/config/server-file.ts";
import {
  CONFIG_DIRECTORY,
  type ConfigEntry,
  type Configuration,
  KEY_FILE,
  PEERS_FILE,
  peersIn,
} from "./host-state.ts";
import type { Step } from "./remote-shell.ts";

const OPTIONS_FILE = "/etc/default/ciruela-server";
const SERVER_OWNER = "ciruela:ciruela";

/** @param destination a path such as /site/current, whose base directory the configuration defines */
export function createConfiguration(destination: string, deployKeys: readonly string[]): Configuration {
  const [name = "", ...levels] = destination.split("/").slice(1);
  const entryOf = (text: string, mode = "644", owner = "root:root"): ConfigEntry => ({
    mode,
    owner,
    content: Buffer.from(text),
  });
  const files = Object.entries(formatNewConfiguration(name, levels.length, deployKeys));
  return new Map([
    ...files.map(([file, text]) => [`${CONFIG_DIRECTORY}/${file}`, entryOf(text)] as const),
    [KEY_FILE, entryOf(newClusterKey().line, "600", SERVER_OWNER)],
  ]);
}

/** Returns the lines of a file that have an effect. */
function settingsOf(content: Buffer | null | undefined): string {
  const lines = (content?.toString() ?? "").split("\n").map((line) => line.trim());
  return lines.filter((line) => line !== "" && !line.startsWith("#")).join("\n");
}

/** Returns a server option that moves what setup inspects, or that a second server must not copy. */
export function findCustomOption(configuration: Configuration): string | null {
  const outside = [...configuration].filter(([path]) => !path.startsWith(CONFIG_DIRECTORY));
  const text = outside
    .map(([, { content }]) => settingsOf(content))
    .join("\n")
    .replace(/--host[ =](::|0\.0\.0\.0)(?![\w:])/, "");
  return (
    /(?:_OPTIONS=|ExecStart=)(?:.*?[\s"'])?(-c|--config-base-dir|--db-dir|--host|--port|--override-[\w-]+)\b/.exec(
      text,
    )?.[1] ?? null
  );
}

/** Returns where the servers store each base directory. */
export function rootsOf(configuration: Configuration): readonly string[] {
  return [...configuration].flatMap(([path, { content }]) => {
    if (content === null || dirname(path) !== `${CONFIG_DIRECTORY}/configs` || !path.endsWith(".yaml"))
      return [];
    const parsed = parseDirectoryFile(path, basename(path, ".yaml"), content);
    return parsed.ok ? [parsed.directory.root] : [];
  });
}

/** Returns the absolute paths of the hook programs that are not part of the configuration. */
export function hookProgramsOf(configuration: Configuration): readonly string[] {
  const file = `${CONFIG_DIRECTORY}/server.yaml`;
  const parsed = parseServerFile(file, configuration.get(file)?.content ?? Buffer.alloc(0));
  const settings = parsed.ok ? [parsed.settings.everywhere, ...parsed.settings.directories.values()] : [];
  const programs = settings.flatMap((each) => HOOK_EVENTS.flatMap((event) => each[event]?.command[0] ?? []));
  return [...new Set(programs)].filter(
    (each) => each.startsWith("/") && !each.includes("{}") && !configuration.has(each),
  );
}

export type Merge = {
  /** The files of the host that differ from the cluster's, and are not the unmodified defaults of the package. */
  readonly conflicts: readonly string[];
  /** These end with the cluster key, so a host that has the key has a complete configuration. */
  readonly steps: readonly Step[];
};

/** Plans how a host that has no cluster key gets the configuration, with at least `addresses` in its `peers.txt`. */
export function mergeConfiguration(
  own: Configuration,
  wanted: Configuration,
  addresses: readonly string[],
): Merge {
  const conflicts: string[] = [];
  const steps: Step[] = [];
  const isKey = (path: string): number => Number(path === KEY_FILE);
  const directories = rootsOf(wanted).map((root): Step => ["make_directory", root, "755", SERVER_OWNER]);
  for (const [path, entry] of [...wanted].toSorted(([a], [b]) => isKey(a) - isKey(b))) {
    const { mode, owner } = entry;
    const existing = own.get(path)?.content;
    const isDefault = existing == null || isPackagedFile(path.slice(CONFIG_DIRECTORY.length + 1), existing);
    const write = (content: Buffer): number =>
      steps.push(["write_file", path, mode, owner, content.toString("base64")]);
    if (entry.content === null) {
      if (!own.has(path)) steps.push(["make_directory", path, mode, owner]);
    } else if (path === PEERS_FILE) {
      if (isDefault) write(entry.content);
      const listed = peersIn(isDefault ? entry.content : existing);
      const missing = addresses.filter((each) => !listed.includes(each));
      if (missing.length > 0) steps.push(["append_peers", ...missing]);
    } else if (path === OPTIONS_FILE && settingsOf(entry.content) === "") continue;
    else if (isDefault || (path === OPTIONS_FILE && settingsOf(existing) === "")) write(entry.content);
    else if (settingsOf(existing) !== settingsOf(entry.content)) conflicts.push(path);
  }
  return {
    conflicts,
    steps: [["make_directory", "/var/lib/ciruela", "750", SERVER_OWNER], ...directories, ...steps],
  };
}
