/**
 * The configuration that a joining host receives: that of a member, or a new one. It exists only in memory and on the
 * servers, because it includes the cluster key.
 */
import { assert } from "../../../kernel/core/base/assert.ts";
import { newClusterKey } from "../../crypto/auth/cluster-key.ts";
import { formatNewConfiguration, isPackagedFile } from "../../daemon/commands/init/default-files.ts";
import { PAGE_TOKENS_FILE } from "../../daemon/config/credentials/tokens-file.ts";
import { EMPTY_RECORD, nextRevision, sourceOf } from "./directory/applied-state.ts";
import { describeGrant, fileOf, grantsOf, withoutGrants } from "./directory/grants.ts";
import {
  changedNames,
  type Files,
  hashesOf,
  hashOf,
  renderFiles,
  withFile,
} from "./directory/managed-files.ts";
import { fail } from "./failure.ts";
import {
  CONFIG_DIRECTORY,
  type Configuration,
  editedFilesOf,
  KEY_FILE,
  managedFilesIn,
  PEERS_FILE,
  peersIn,
  RECORD_FILE,
} from "./host-state.ts";
import { type AddressedMachine, selectNewest } from "./membership.ts";
import type { Step } from "./remote-shell.ts";
import { changesBetween, entryOf, GENERATION_FILE, recordEntriesOf } from "./server-files.ts";
import { creationStepsOf, generatedFilesOf } from "./server-layout.ts";

/** `files` is the managed part of `entries`, and also names the private directories. */
export type NewConfiguration = { readonly entries: Configuration; readonly files: Files };

const OPTIONS_FILE = "/etc/default/ciruela-server";
const SERVER_OWNER = "ciruela:ciruela";

/** @param destination a path such as /site/current, whose base directory the configuration defines */
export function createConfiguration(
  destination: string,
  deployKeys: readonly string[],
  hasVersionsDirectory = false,
): NewConfiguration {
  const [name = "", ...levels] = destination.split("/").slice(1);
  const texts = Object.entries(formatNewConfiguration(name, levels.length, deployKeys, hasVersionsDirectory));
  const entries = new Map(texts.map(([file, text]) => [`${CONFIG_DIRECTORY}/${file}`, entryOf(text)]));
  const files = managedFilesIn(entries);
  const record = {
    ...EMPTY_RECORD,
    ...nextRevision(EMPTY_RECORD, files, []),
    generation: 1,
    source: Object.fromEntries(files),
    hashes: hashesOf(files),
  };
  const key = entryOf(newClusterKey().line, "600", SERVER_OWNER);
  return { entries: new Map([...entries, ...recordEntriesOf(record), [KEY_FILE, key]]), files };
}

/**
 * Returns the members' configuration for a new server, with its own overrides instead of the donor's. If the members'
 * deploy keys differ, even a majority may have missed a revocation, so none of them is copied.
 */
export function copyConfiguration(members: readonly AddressedMachine[], address: string): NewConfiguration {
  const newest = selectNewest(members);
  const rankOf = ({ state }: AddressedMachine): number =>
    2 * Number(state.pending !== null) + Number(editedFilesOf(state).length > 0);
  const [donor] = newest.toSorted((a, b) => rankOf(a) - rankOf(b));
  assert(donor !== undefined, "a cluster has a member");
  const { record, configuration } = donor.state;
  // A minority cannot vouch for its own keys merely by claiming a later revision.
  const held = new Map(
    (2 * newest.length > members.length ? newest : members).map((each) => [each, grantsOf(each.state.files)]),
  );
  let { files } = donor.state;
  for (const [grant, line] of new Map([...held.values()].flatMap((each) => [...each]))) {
    const missing = members.filter(
      (each) => held.get(each)?.has(grant) === false || each.state.record.revokedSince.includes(grant),
    );
    if (missing.length === 0) continue;
    if (fileOf(grant) === PAGE_TOKENS_FILE) files = withoutGrants(files, [grant]);
    else
      fail(
        "keys_differ",
        null,
        `${describeGrant(grant, line)} is missing on ${missing.map(({ label }) => label).join(", ")}, and may have been revoked, so setup copies no keys to ${address}: give all servers the same keys first, for example with \`ciruela setup --import\` and then \`ciruela setup\``,
      );
  }
  const own = renderFiles(sourceOf(record), address);
  const hashes = { ...record.hashes };
  for (const name of changedNames(renderFiles(sourceOf(record), donor.address), own)) {
    files = withFile(files, name, own.get(name));
    hashes[name] = hashOf(own.get(name));
  }
  const [before, after] = [
    new Map([...donor.state.files, ...generatedFilesOf(donor.state.files)]),
    new Map([...files, ...generatedFilesOf(files)]),
  ];
  const entries = new Map([
    ...configuration,
    ...(record.generation === 0 ? [] : recordEntriesOf({ ...record, hashes })),
  ]);
  for (const [path, entry] of changesBetween(before, after, configuration))
    if (entry === null) entries.delete(path);
    else entries.set(path, entry);
  return { entries, files };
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

export type Merge = {
  /** The files of the host that differ from the cluster's, and are not the unmodified defaults of the package. */
  readonly conflicts: readonly string[];
  /** These end with the cluster key, so a host that has the key has a complete configuration. */
  readonly steps: readonly Step[];
};

/** Plans how a host that has no cluster key gets the configuration, with at least `addresses` in its `peers.txt`. */
export function mergeConfiguration(
  own: Configuration,
  { entries: wanted, files }: NewConfiguration,
  addresses: readonly string[],
): Merge {
  const conflicts: string[] = [];
  const steps: Step[] = [];
  const isKey = (path: string): number => Number(path === KEY_FILE);
  const directories = creationStepsOf(new Map(), files);
  for (const [path, entry] of [...wanted].toSorted(([a], [b]) => isKey(a) - isKey(b))) {
    const { mode, owner } = entry;
    const existing = own.get(path)?.content;
    const isDefault =
      existing == null ||
      [RECORD_FILE, GENERATION_FILE].includes(path) ||
      isPackagedFile(path.slice(CONFIG_DIRECTORY.length + 1), existing);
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
