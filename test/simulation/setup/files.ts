/** The texts of the model's configuration files. The model reads them by their comments, without the product's parsers. */
import { formatClusterKey } from "../../../adapters/crypto/auth/cluster-key.ts";
import type { Files } from "../../../kernel/client/setup/files/managed-files.ts";

export const HOSTS = ["web1", "web2", "web3", "web4", "web5"];
const PUBLIC_KEYS: Readonly<Record<string, string>> = {
  k1: "AAAAC3NzaC1lZDI1NTE5AAAAIE4pjdmkE/COq2fgUCMIfmLOqHHjPjXRkMVQaBCbK9rW",
  k2: "AAAAC3NzaC1lZDI1NTE5AAAAIHkiXYVRe+tpMZKntuTNX66x9Hb6fEUUGNoUtpe2KvJQ",
  k3: "AAAAC3NzaC1lZDI1NTE5AAAAINd+YfQ7G8slay33j+F1lgdiYH8LfgL9+XFDp0sqgLCR",
};
export const KEYS = Object.keys(PUBLIC_KEYS);
export const KEY_FILES = ["master.key", "keys/team.key"];

/** `FILE KEY` for a grant, or the name of a server. */
export type Item = string;

export const isGrant = (item: Item): boolean => item.includes(" ");
export const keyOf = (grant: Item): string => grant.slice(grant.indexOf(" ") + 1);
export const linesOf = (text = ""): readonly string[] => text.split("\n").filter((line) => line !== "");
export const textOf = (lines: readonly string[]): string => lines.map((line) => `${line}\n`).join("");

export const keyLineOf = (key: string): string => `ssh-ed25519 ${PUBLIC_KEYS[key]} ${key}`;

export const clusterKeyLineOf = (serial: number): string =>
  formatClusterKey(Buffer.alloc(32, `${serial};`)).trim();

export function grantsIn(files: Files): readonly Item[] {
  return KEY_FILES.flatMap((name) =>
    linesOf(files.get(name))
      .filter((line) => !line.startsWith("#"))
      .map((line) => `${name} ${line.split(" ").at(-1)}`),
  );
}

export const FIRST_FILES: Files = new Map([
  ["configs/site.yaml", "directory: /srv/ciruela/site\nappend-only: false\nnum-levels: 1\n"],
  ["master.key", textOf([keyLineOf("k1")])],
  ["peers.txt", "# The servers.\n"],
  ["server.yaml", "keep-versions: 1\n"],
]);

export function isSameFiles(a: Files, b: Files): boolean {
  return a.size === b.size && [...a].every(([name, text]) => b.get(name) === text);
}
