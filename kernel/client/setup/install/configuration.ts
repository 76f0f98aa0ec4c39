/**
 * The configuration that a joining host receives: that of a member, or a new one. It exists only in memory and on the
 * servers, because it includes the cluster key.
 */
import { assert } from "../../../core/base/assert.ts";
import { type Fault, faultOf } from "../fault.ts";
import { EMPTY_RECORD, nextRevision, sourceOf } from "../files/applied-state.ts";
import { type Formats, renderFiles, withGeneratedFiles } from "../files/formats.ts";
import { describeGrant, fileOf, grantsOf, TOKENS_NAME, withoutGrants, withPeers } from "../files/grants.ts";
import {
  changedNames,
  effectiveLinesOf,
  type Files,
  hashesOf,
  hashOf,
  withFile,
} from "../files/managed-files.ts";
import { changesBetween, entryOf, keyEntryOf, recordEntriesOf, withChanges } from "../hosts/file-changes.ts";
import {
  CONFIG_DIRECTORY,
  type ConfigEntry,
  type Configuration,
  editedFilesOf,
  GENERATION_FILE,
  KEY_FILE,
  type KeyLine,
  managedFilesIn,
  PEERS_FILE,
  RECORD_FILE,
  type Server,
} from "../hosts/host.ts";
import { selectNewest } from "../hosts/membership.ts";

/** `files` is the managed part of `entries`, and also names the private directories. */
export type NewConfiguration = { readonly entries: Configuration; readonly files: Files };

const OPTIONS_FILE = "/etc/default/ciruela-server";

/**
 * Returns the members' configuration for a new server, with its own overrides instead of the donor's. If the members'
 * deploy keys differ, even a majority may have missed a revocation, so none of them is copied.
 */
export function copyConfiguration(
  members: readonly Server[],
  address: string,
  formats: Formats,
): NewConfiguration | Fault {
  const newest = selectNewest(members);
  const rankOf = ({ state }: Server): number =>
    2 * Number(state.pending !== null) + Number(editedFilesOf(state).length > 0);
  const [donor] = newest.toSorted((a, b) => rankOf(a) - rankOf(b));
  assert(donor !== undefined, "a cluster has a member");
  const { record, configuration } = donor.state;
  // A minority cannot vouch for its own keys merely by claiming a later revision.
  const held = new Map(
    (2 * newest.length > members.length ? newest : members).map((each) => [
      each,
      grantsOf(each.state.files, formats),
    ]),
  );
  let { files } = donor.state;
  for (const [grant, line] of new Map([...held.values()].flatMap((each) => [...each]))) {
    const missing = members.filter(
      (each) => held.get(each)?.has(grant) === false || each.state.record.revokedSince.includes(grant),
    );
    if (missing.length === 0) continue;
    if (fileOf(grant) === TOKENS_NAME) files = withoutGrants(files, [grant], formats);
    else
      return faultOf(
        "keys_differ",
        null,
        `${describeGrant(grant, line, formats)} is missing on ${missing.map(({ label }) => label).join(", ")}, and may have been revoked, so setup copies no keys to ${address}: give all servers the same keys first, for example with \`ciruela setup --import\` and then \`ciruela setup\``,
      );
  }
  const own = renderFiles(sourceOf(record), address, formats);
  const hashes = { ...record.hashes };
  for (const name of changedNames(renderFiles(sourceOf(record), donor.address, formats), own)) {
    files = withFile(files, name, own.get(name));
    hashes[name] = hashOf(own.get(name));
  }
  const [before, after] = [
    withGeneratedFiles(donor.state.files, formats),
    withGeneratedFiles(files, formats),
  ];
  const entries = new Map([
    ...configuration,
    ...(record.generation === 0 ? [] : recordEntriesOf({ ...record, hashes })),
  ]);
  return { entries: withChanges(entries, changesBetween(before, after, configuration)), files };
}

/** @param texts the first files of a cluster, by name */
export function createConfiguration(texts: Files, key: KeyLine): NewConfiguration {
  const entries = new Map(
    Array.from(texts, ([name, text]) => [`${CONFIG_DIRECTORY}/${name}`, entryOf(text)]),
  );
  const files = managedFilesIn(entries);
  const record = {
    ...EMPTY_RECORD,
    ...nextRevision(EMPTY_RECORD, files, []),
    generation: 1,
    source: Object.fromEntries(files),
    hashes: hashesOf(files),
  };
  return { entries: new Map([...entries, ...recordEntriesOf(record), [KEY_FILE, keyEntryOf([key])]]), files };
}

export type Merge = {
  /** The files of the host that differ from the cluster's, and are not the unmodified defaults of the package. */
  readonly conflicts: readonly string[];
  /** These end with the cluster key, so a host that has the key has a complete configuration. */
  readonly entries: Configuration;
};

/** Decides what to write to a host that has no cluster key. Its `peers.txt` gets at least `addresses`. */
export function mergeConfiguration(
  own: Configuration,
  wanted: Configuration,
  addresses: readonly string[],
  formats: Formats,
): Merge {
  const conflicts: string[] = [];
  const entries = new Map<string, ConfigEntry>();
  const isKey = (path: string): number => Number(path === KEY_FILE);
  for (const [path, entry] of [...wanted].toSorted(([a], [b]) => isKey(a) - isKey(b))) {
    const existing = own.get(path);
    const isDefault =
      existing?.text == null ||
      [RECORD_FILE, GENERATION_FILE].includes(path) ||
      formats.isPackagedFile(path.slice(CONFIG_DIRECTORY.length + 1), existing.text);
    const [before, after] = [effectiveLinesOf(existing?.text), effectiveLinesOf(entry.text)];
    if (entry.text === null) {
      if (existing === undefined) entries.set(path, entry);
    } else if (path === PEERS_FILE) {
      const { mode, owner, text } = isDefault ? entry : existing;
      entries.set(path, entryOf(withPeers(text ?? "", addresses, formats), mode, owner));
    } else if (path === OPTIONS_FILE && after === "") continue;
    else if (isDefault || (path === OPTIONS_FILE && before === "")) entries.set(path, entry);
    else if (before !== after || existing.base64 !== entry.base64) conflicts.push(path);
  }
  return { conflicts, entries };
}
