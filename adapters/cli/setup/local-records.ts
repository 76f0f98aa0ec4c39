/** Records the servers of `ciruela setup` in the user's configuration directory. */
import { mkdirSync, renameSync } from "node:fs";
import { dirname, join } from "node:path";
import type { KeyId } from "../../../kernel/boundary/security-mode.ts";
import { DEFAULT_PORT } from "../../client/input/hosts.ts";
import { knownClustersFile, readKnownClusters } from "../../net/tls/known-clusters.ts";
import { ignoreOsError, tryOr } from "../../process/io/os-error.ts";
import { readUtf8, writeUtf8 } from "../../process/io/utf8-file.ts";
import { configDirectoryOf } from "../../process/user-directories.ts";

function locateFile(): string | null {
  const directory = configDirectoryOf(process.env);
  return directory === null ? null : join(directory, "ssh_destinations");
}

/**
 * Returns how this user last reached each server, from lines of `ADDRESS DESTINATION`. The address in `peers.txt` has no
 * user name, and does not select the options of an SSH alias.
 */
export function readDestinations(): ReadonlyMap<string, string> {
  const file = locateFile();
  const text = file === null ? "" : tryOr("", () => readUtf8(file));
  return new Map(
    Array.from(text.matchAll(/^(\S+) (\S+)\r?$/gm), ([, address = "", to = ""]) => [address, to]),
  );
}

/** A failure is ignored, because the user can always name the destination again. */
export function rememberDestinations(
  learnt: readonly (readonly [address: string, destination: string])[],
): void {
  const file = locateFile();
  if (file === null) return;
  const lines = Array.from(new Map([...readDestinations(), ...learnt]), (pair) => `${pair.join(" ")}\n`);
  ignoreOsError(() => {
    mkdirSync(dirname(file), { recursive: true });
    writeUtf8(`${file}.${process.pid}`, lines.join(""));
    renameSync(`${file}.${process.pid}`, file);
  });
}

/**
 * Corrects `known_clusters` for hosts that used to belong to another cluster, and returns them. The client would refuse
 * their new key otherwise. SSH has authenticated each host and its key.
 */
export function replaceKnownKeys(hosts: readonly string[], keys: readonly KeyId[]): readonly string[] {
  const known = readKnownClusters(knownClustersFile(process.env));
  return hosts.filter((host) => {
    const address = `${host}:${DEFAULT_PORT}`;
    const isOutdated = known.keysOf(address)?.some((key) => keys.includes(key)) === false;
    return isOutdated && known.save(address, keys) === null;
  });
}
