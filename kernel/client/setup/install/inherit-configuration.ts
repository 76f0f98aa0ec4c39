/**
 * Builds the configuration of a new server from those of the members. No single member is trusted, so that root on
 * one server does not become root on the next.
 *
 * The managed files come from the revision that a majority has applied. Any other file is copied only if its path is of a
 * known kind and every member has the same content.
 */
import { isWithin } from "../edit/hazards.ts";
import { type Fault, faultOf } from "../fault.ts";
import { contentOf, digestOf, type ServerRecord, sourceOf } from "../files/applied-state.ts";
import { type Formats, renderFiles, withGeneratedFiles } from "../files/formats.ts";
import { describeGrant, fileOf, grantsOf, TOKENS_NAME, withoutGrants } from "../files/grants.ts";
import {
  effectiveLinesOf,
  hashesOf,
  isCredentialFile,
  isHook,
  overrideNameOf,
  PRIVATE_ENTRY,
  withFile,
} from "../files/managed-files.ts";
import { currentKeysOf } from "../hosts/cluster-keys.ts";
import { changesBetween, entryOf, keyEntryOf, recordEntriesOf } from "../hosts/file-changes.ts";
import {
  CONFIG_DIRECTORY,
  type ConfigEntry,
  type Configuration,
  DROP_IN_FILE,
  editedFilesOf,
  GENERATION_FILE,
  KEY_FILE,
  PEERS_FILE,
  POLKIT_RULE_FILE,
  RECORD_FILE,
  type Server,
} from "../hosts/host.ts";
import { findMajority, selectNewest } from "../hosts/membership.ts";
import { type NewConfiguration, OPTIONS_FILE } from "./configuration.ts";

export type InheritedConfiguration = NewConfiguration & {
  /** The paths that are copied although no revision has them. */
  readonly copied: readonly string[];
  readonly skipped: readonly string[];
  /** The copied paths that decide what root runs, and for which only one server vouches. */
  readonly unverified: readonly string[];
};

const KNOWN_PATH = new RegExp(
  `^(?:${CONFIG_DIRECTORY}(?:/[^./][^/]*)*|${OPTIONS_FILE}|${POLKIT_RULE_FILE}|${DROP_IN_FILE.replace(/[^/]+$/, "")}[^./][^/]*\\.conf)$`,
);
const OWN_PATHS = [KEY_FILE, PEERS_FILE, RECORD_FILE, GENERATION_FILE];
const REMEDY =
  "give all servers the same configuration first, with `ciruela setup`, or with `ciruela setup --import` before it";

const isInside = (path: string): boolean => isWithin(path, CONFIG_DIRECTORY);
const serialise = (value: unknown): string => JSON.stringify(value ?? null);

export function inheritConfiguration(
  members: readonly Server[],
  address: string,
  formats: Formats,
): InheritedConfiguration | Fault {
  const agreed = findMajority(
    members,
    ({ state: { record } }) => `${digestOf(record)} ${contentOf(sourceOf(record))}`,
  );
  const record = selectNewest(agreed)[0]?.state.record;
  const keys = currentKeysOf({ members, listed: members.map((each) => each.address), added: [] });
  if (record === undefined || keys === null)
    return faultOf(
      "no_majority",
      null,
      `no majority of the servers has the same ${record ? "cluster key" : "revision"}, so setup cannot configure ${address}: ${REMEDY}`,
    );
  const managed = inheritManagedFiles(members, agreed, record, address, formats);
  if ("reason" in managed) return managed;
  const { files } = managed;
  const others = inheritOtherFiles(members, formats);
  /** Returns what most members have of an entry. */
  const commonOf = (path: string, fields: (entry: ConfigEntry) => unknown): ConfigEntry | undefined =>
    findMajority(
      members.flatMap(({ state }) => state.configuration.get(path) ?? []),
      (each) => serialise(fields(each)),
      members.length,
    )[0];
  const entries = new Map([...others.entries].filter(([, { text }]) => text === null));
  for (const [path, entry] of changesBetween(new Map(), withGeneratedFiles(files, formats), new Map())) {
    const access = isInside(path) ? commonOf(path, ({ mode, owner }) => [mode, owner]) : undefined;
    entries.set(path, entryOf(entry?.text ?? "", access?.mode.slice(-3) ?? entry?.mode, access?.owner));
  }
  const own = renderFiles(sourceOf(record), address, formats);
  const revokedSince = [...new Set(members.flatMap(({ state }) => state.record.revokedSince))];
  const records =
    record.generation === 0
      ? []
      : recordEntriesOf({
          ...record,
          revokedSince,
          hashes: hashesOf(withoutGrants(own, revokedSince, formats)),
        });
  const copied = [...others.entries].filter(([, { text }]) => text !== null).map(([path]) => path);
  const witnesses = members.filter(({ state }) => state.pending !== "join");
  return {
    files,
    entries: new Map([
      ...entries,
      ...others.entries,
      ...records,
      [PEERS_FILE, entryOf(commonOf(PEERS_FILE, ({ text }) => text)?.text ?? "")],
      [
        KEY_FILE,
        keyEntryOf(
          keys,
          commonOf(KEY_FILE, ({ mode, owner }) => [mode, owner]),
        ),
      ],
    ]),
    copied: [...managed.copied, ...copied],
    skipped: [...managed.skipped, ...others.skipped],
    unverified: witnesses.length > 1 ? [] : copied.filter((path) => !isInside(path)),
  };
}

/** @param agreed the members that have the revision of `record` */
function inheritManagedFiles(
  members: readonly Server[],
  agreed: readonly Server[],
  record: ServerRecord,
  address: string,
  formats: Formats,
): Pick<InheritedConfiguration, "files" | "copied" | "skipped"> | Fault {
  const source = sourceOf(record);
  const hasRevision = record.history.length > 0;
  let files = renderFiles(source, address, formats);
  const [copied, skipped]: [string[], string[]] = [[], []];
  const edited = members.map(({ state }) => editedFilesOf(state));
  for (const name of new Set(edited.flat())) {
    const path = name === PRIVATE_ENTRY ? name : `${CONFIG_DIRECTORY}/${name}`;
    const texts = findMajority(
      members.map(({ state }) => state.files.get(name)),
      serialise,
    );
    // In a cluster that was set up by hand, the files of the majority take the place of a revision.
    const isAgreed =
      hasRevision || isHook(name)
        ? texts.length === members.length &&
          edited.every((names) => names.includes(name)) &&
          !source.has(overrideNameOf(address, name))
        : texts.length > 0;
    if (isAgreed) files = withFile(files, name, texts[0]);
    else if (!hasRevision && !isHook(name) && !isCredentialFile(name))
      return faultOf(
        "edited_on_server",
        null,
        `no majority of the servers has the same ${name}, so setup cannot configure ${address}: ${REMEDY}`,
      );
    if (!isAgreed || texts[0] === undefined) skipped.push(path);
    else if (hasRevision || isHook(name)) copied.push(path);
  }
  files = withoutGrants(
    files,
    members.flatMap(({ state }) => state.record.revokedSince),
    formats,
  );
  // If the deploy keys differ, even a majority may have missed a revocation.
  const candidates = hasRevision ? [files] : members.map(({ state }) => state.files);
  const held = agreed.map(({ label, state }) => ({ label, grants: grantsOf(state.files, formats) }));
  for (const [grant, line] of new Map(candidates.flatMap((each) => [...grantsOf(each, formats)]))) {
    const missing = held.filter(({ grants }) => !grants.has(grant)).map(({ label }) => label);
    if (missing.length === 0) continue;
    if (fileOf(grant) !== TOKENS_NAME)
      return faultOf(
        "keys_differ",
        null,
        `${describeGrant(grant, line, formats)} is missing on ${missing.join(", ")}, and may have been revoked, so setup copies no keys to ${address}: ${REMEDY}`,
      );
    files = withoutGrants(files, [grant], formats);
  }
  return { files, copied, skipped };
}

/** Sorts the entries that setup neither manages nor generates. */
function inheritOtherFiles(
  members: readonly Server[],
  formats: Formats,
): { readonly entries: Configuration; readonly skipped: readonly string[] } {
  const all = members.map(({ state: { configuration, files } }) => {
    const { generated, earlierPolkitRule } = formats.layoutOf(files);
    const isOwn = (path: string, text: string | null): boolean =>
      isInside(path)
        ? OWN_PATHS.includes(path) || files.has(path.slice(CONFIG_DIRECTORY.length + 1))
        : effectiveLinesOf(text) === "" || text === generated.get(path) || text === earlierPolkitRule;
    return new Map([...configuration].filter(([path, { text }]) => !isOwn(path, text)));
  });
  const [entries, skipped] = [new Map<string, ConfigEntry>(), [] as string[]];
  for (const [path, entry] of new Map(all.flatMap((each) => [...each]))) {
    if (KNOWN_PATH.test(path) && all.every((each) => serialise(each.get(path)) === serialise(entry)))
      // The server's user must not be able to change what root runs.
      entries.set(path, {
        ...entry,
        ...(isInside(path) ? { mode: entry.mode.slice(-3) } : rootAccessOf(entry)),
      });
    else if (entry.text !== null) skipped.push(path);
  }
  return { entries, skipped };
}

function rootAccessOf({ mode }: ConfigEntry): Pick<ConfigEntry, "mode" | "owner"> {
  return { mode: /[4-7]$/.test(mode) ? "644" : "600", owner: "root:root" };
}

/** Returns the files that are not copied, but that the new server's settings name and that its host does not have. */
export function findNeededFiles(
  { entries, skipped }: InheritedConfiguration,
  own: Configuration,
): readonly string[] {
  const settings = [...entries].filter(([path]) => !isInside(path) || path.endsWith(".yaml"));
  const words = new Set(settings.flatMap(([, { text }]) => effectiveLinesOf(text).split(/[\s,=[\]{}"']+/)));
  return skipped.filter(
    (path) =>
      !own.has(path) &&
      !entries.has(path) &&
      ["", "./", `${CONFIG_DIRECTORY}/`].some((prefix) =>
        words.has(path.replace(`${CONFIG_DIRECTORY}/`, prefix)),
      ),
  );
}
