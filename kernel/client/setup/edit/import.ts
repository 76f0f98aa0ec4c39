/**
 * Derives a cluster directory from the servers, and merges it with the pending edit of an existing one.
 *
 * Settings that differ become overrides, so applying the result changes no server's settings. Keys and tokens have no
 * overrides. One that may have been removed on purpose is imported only as a comment.
 */
import { type Fault, faultOf } from "../fault.ts";
import { type Baseline, type ClusterDirectory, EMPTY_RECORD, sourceOf } from "../files/applied-state.ts";
import { type Formats, renderFiles } from "../files/formats.ts";
import { describeGrant, fileOf, type Grant, grantsOf, withoutGrants } from "../files/grants.ts";
import {
  appendLines,
  byCodeUnit,
  changedNames,
  type Files,
  hashesOf,
  hashOf,
  isCredentialFile,
  namesIn,
  overrideNameOf,
  parseOverrideName,
  PRIVATE_ENTRY,
  privateGroupsOf,
  SERVER_FILE,
  withFile,
  withPrivateGroups,
} from "../files/managed-files.ts";
import { editedFilesOf, type Server } from "../hosts/host.ts";
import { selectNewest } from "../hosts/membership.ts";

type Import = { readonly source: Files; readonly baseline: Baseline; readonly warnings: readonly string[] };
/** The files of a server, as they would be if it had missed no revision. */
type ServerView = { readonly address: string; readonly files: Files };

export function importSource(
  members: readonly Server[],
  local: ClusterDirectory,
  formats: Formats,
): Import | Fault {
  const records = members.map(({ state }) => state.record);
  const newest = selectNewest(members)[0]?.state.record ?? EMPTY_RECORD;
  const applied = sourceOf(newest);
  const views = members.map(({ address, state }) => ({
    address,
    files: editedFilesOf(state).reduce(
      (files, name) => withFile(files, name, state.files.get(name)),
      renderFiles(applied, address, formats),
    ),
  }));
  const edited = new Set(members.flatMap(({ state }) => editedFilesOf(state)));
  const invalid = views.find(
    ({ files }) => edited.has(SERVER_FILE) && formats.parseSettings(files.get(SERVER_FILE) ?? "") === null,
  );
  if (invalid !== undefined)
    return faultOf(
      "invalid_configuration",
      invalid.address,
      `its ${SERVER_FILE} is invalid: correct it there, or replace it with \`ciruela setup --overwrite\``,
    );
  const warnings: string[] = [];
  let theirs = applied;
  for (const name of edited) theirs = importFile(theirs, name, views, warnings, formats);
  const appliedGrants = grantsOf(applied, formats);
  const isLocalNewer = local.baseline.history.some((each) => !newest.history.includes(each));
  const revoked = new Set([
    ...newest.revoked,
    ...records.flatMap(({ revokedSince }) => revokedSince),
    ...records.flatMap((each) =>
      each.history.every((digest) => newest.history.includes(digest)) ? [] : each.revoked,
    ),
    ...(isLocalNewer ? local.baseline.revoked : []),
  ]);
  const held = views.map(({ address, files }) => ({ address, grants: grantsOf(files, formats) }));
  const grants = new Map(held.flatMap((each) => [...each.grants]));
  const ownGrants = grantsOf(local.source, formats);
  for (const [grant, line] of grants) {
    const missing = held.filter((each) => !each.grants.has(grant)).map(({ address }) => address);
    // Without a record, a key that was added to some servers looks the same as one that was removed from the others.
    const isAdded = !appliedGrants.has(grant) && records.every(({ history }) => history.length > 0);
    const doubt = revoked.has(grant)
      ? "was revoked"
      : missing.length > 0 && !isAdded
        ? `is missing on ${missing.join(", ")}`
        : null;
    if (doubt !== null) {
      theirs = withLines(
        withoutGrants(theirs, [grant], formats),
        grant,
        `# Not imported, because it ${doubt}:`,
        `# ${line}`,
      );
      warnings.push(
        `${describeGrant(grant, line, formats)} ${doubt}, so it is only a comment: the next \`ciruela setup\` removes it from every server, unless you restore its line`,
      );
      continue;
    }
    if (!grantsOf(theirs, formats).has(grant)) theirs = withLines(theirs, grant, line);
    if (local.source.size > 0 && !ownGrants.has(grant) && !local.baseline.grants.includes(grant))
      warnings.push(
        `the import adds ${describeGrant(grant, line, formats)}: check that it should have access`,
      );
  }
  const forks = [local.baseline, ...records]
    .flatMap(({ history }) => history)
    .filter((each) => !newest.history.includes(each));
  const baseline: Baseline = {
    ...local.baseline,
    history: [...new Set([...forks, ...newest.history])],
    content: forks.length === 0 ? newest.content : "",
    revoked: [...revoked].toSorted(byCodeUnit),
    hashes: hashesOf(theirs),
    // A server that is down may have the grants of the checkout's newer revision, which the import discards.
    grants: [...new Set([...grants.keys(), ...(isLocalNewer ? local.baseline.grants : [])])].toSorted(
      byCodeUnit,
    ),
    imported: [
      ...new Set(
        members.flatMap(({ state }) =>
          editedFilesOf(state).map((name) => `${name} ${hashOf(state.files.get(name))}`),
        ),
      ),
    ],
  };
  const source = keepPendingEdit(local, theirs, formats);
  return "reason" in source ? source : { source, baseline, warnings };
}

function withLines(files: Files, grant: Grant, ...lines: readonly string[]): Files {
  return withFile(files, fileOf(grant), appendLines(files.get(fileOf(grant)) ?? "", lines));
}

const isEqual = (a: unknown, b: unknown): boolean => JSON.stringify(a) === JSON.stringify(b);

/** Returns the value that most servers have, provided that every server has one. An override cannot remove a value. */
function sharedValueOf<Value>(values: readonly (Value | undefined)[]): Value | undefined {
  if (values.includes(undefined)) return undefined;
  return values.find((value) => 2 * values.filter((each) => isEqual(each, value)).length > values.length);
}

function importFile(
  source: Files,
  name: string,
  views: readonly ServerView[],
  warnings: string[],
  formats: Formats,
): Files {
  const texts = views.map(({ files }) => files.get(name));
  if (name === PRIVATE_ENTRY)
    return withPrivateGroups(
      source,
      views.flatMap(({ files }) => [...privateGroupsOf(files)]),
    );
  if (isCredentialFile(name))
    return withFile(
      source,
      name,
      texts.find((each) => each !== undefined && each !== source.get(name)) ?? texts[0],
    );
  const { shared, overrides } = name === SERVER_FILE ? splitSettings(texts, formats) : splitTexts(texts);
  let result = withFile(source, name, shared);
  for (const [at, { address }] of views.entries())
    result = withFile(result, overrideNameOf(address, name), overrides[at]);
  for (const each of changedNames(source, result))
    if (parseOverrideName(each) !== null && result.has(each))
      warnings.push(
        `${name} differs between the servers, so ${each} overrides it: delete that file if they should be equal`,
      );
  return result;
}

type Texts = readonly (string | undefined)[];
type SplitFile = { readonly shared: string | undefined; readonly overrides: Texts };

function splitTexts(texts: Texts): SplitFile {
  const shared = texts.includes(undefined) ? undefined : (sharedValueOf(texts) ?? texts[0]);
  return { shared, overrides: texts.map((each) => (each === shared ? undefined : each)) };
}

function splitSettings(texts: Texts, { parseSettings, formatSettings }: Formats): SplitFile {
  const all = texts.flatMap((text) => parseSettings(text ?? "") ?? []);
  const values = [...(all[0]?.keys() ?? [])].map(
    (key) => [key, sharedValueOf(all.map((each) => each.get(key)))] as const,
  );
  const shared = new Map(values.filter(([, value]) => value !== undefined));
  const overrides = all.map(
    (own) =>
      formatSettings(new Map([...own].filter(([key, value]) => !isEqual(value, shared.get(key))))) ||
      undefined,
  );
  // A server's own text has the operator's comments.
  return {
    shared: overrides.includes(undefined) ? texts[overrides.indexOf(undefined)] : formatSettings(shared),
    overrides,
  };
}

function keepPendingEdit(
  { path, source, baseline }: ClusterDirectory,
  theirs: Files,
  formats: Formats,
): Files | Fault {
  const grants = grantsOf(source, formats);
  let merged = withoutGrants(
    theirs,
    baseline.grants.filter((each) => !grants.has(each)),
    formats,
  );
  for (const [grant, line] of grants)
    if (!baseline.grants.includes(grant) && !grantsOf(merged, formats).has(grant))
      merged = withLines(merged, grant, line);
  for (const name of namesIn(source, theirs)) {
    const [base, own, other] = [
      baseline.hashes[name] ?? "",
      hashOf(source.get(name)),
      hashOf(theirs.get(name)),
    ];
    if (own === base || own === other) continue;
    // Additions and removals of keys merge, but a changed line, such as a new expiry time, must not be lost.
    const isMerged =
      isCredentialFile(name) &&
      [...grantsOf(merged, formats)].every(
        ([grant, line]) => fileOf(grant) !== name || (grants.get(grant) ?? line) === line,
      );
    if (other === base) merged = withFile(merged, name, source.get(name));
    else if (!isMerged)
      return faultOf(
        "edited_on_server",
        null,
        `${name} has changed both in ${path} and on the servers: undo your edit, import, and then make it again`,
      );
  }
  return merged;
}
