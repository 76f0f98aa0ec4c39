/** The text of the configuration files that the package, `ciruela-server init` and `ciruela setup` create. */
import { stringify } from "yaml";
import { DEFAULT_KEEP_VERSIONS } from "../../config/command-line/init-command-args.ts";

export const PEERS_HEADER =
  "# The servers in the cluster, one host name or address per line. Use the same file on every server.\n";
export const MASTER_KEY_HEADER =
  "# Public deploy keys that may deploy to every path, one per line. Generate a key with ssh-keygen -t ed25519, and add its .pub file here.\n";
const KEEP_VERSIONS_HEADER = "# Number of previous versions of each path to keep for ciruela rollback.\n";
export const DATA_DIRECTORY = "/srv/ciruela";
export const PACKAGED_ROOT = `${DATA_DIRECTORY}/site`;

/** The files that an installation creates, as `packaging/etc` and `packaging/deb/postinst` have them. */
const PACKAGED_FILES: Readonly<Record<string, string>> = {
  "peers.txt": `${PEERS_HEADER}# web1.example.org\n# web2.example.org\n# web3.example.org\n`,
  "master.key": MASTER_KEY_HEADER,
  "configs/site.yaml": formatDirectoryFile("site", PACKAGED_ROOT),
  "server.yaml": `${KEEP_VERSIONS_HEADER}keep-versions: ${DEFAULT_KEEP_VERSIONS}\n`,
};

/** @param file  a path relative to the configuration directory */
export function isPackagedFile(file: string, content: Buffer): boolean {
  const [text, packaged] = [content.toString("latin1"), PACKAGED_FILES[file]];
  // Earlier installation instructions created `server.yaml` without the comment.
  return text === packaged || (file === "server.yaml" && KEEP_VERSIONS_HEADER + text === packaged);
}

export function formatDirectoryFile(name: string, root: string, levels = 1): string {
  const header = `# The base directory /${name}. You deploy to the paths under it, such as /${name}/current. Use the same file on every server.\n`;
  const directory = stringify({ directory: root }, { lineWidth: 0 });
  return `${header}${directory}append-only: false\nnum-levels: ${levels}\nupload-keys: []\n`;
}

export function formatServerFile(keepVersions = DEFAULT_KEEP_VERSIONS): string {
  const mode = "# Accept only traffic that is encrypted and authenticated with cluster.key.\nmode: closed\n";
  return `${KEEP_VERSIONS_HEADER}keep-versions: ${keepVersions}\n${mode}`;
}

export function versionsDirectoryOf(name: string): string {
  return `${DATA_DIRECTORY}/${name}-versions`;
}

function formatVersionsSetting(name: string): string {
  const setting = { directories: { [name]: { "versions-directory": versionsDirectoryOf(name) } } };
  return `# Give each version its own real path, so that a running program never mixes two versions.\n${stringify(setting, { lineWidth: 0 })}`;
}

/** Returns the files of a closed cluster, without its key and its servers. */
export function formatNewConfiguration(
  name: string,
  levels: number,
  deployKeys: readonly string[],
  hasVersionsDirectory = false,
): Readonly<Record<string, string>> {
  return {
    [`configs/${name}.yaml`]: formatDirectoryFile(name, `${DATA_DIRECTORY}/${name}`, levels),
    "master.key": `${MASTER_KEY_HEADER}${deployKeys.join("\n")}\n`,
    "peers.txt": PEERS_HEADER,
    "server.yaml": formatServerFile() + (hasVersionsDirectory ? formatVersionsSetting(name) : ""),
  };
}
