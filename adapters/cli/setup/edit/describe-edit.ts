/**
 * Describes an edit for the user to confirm. The directory may come from a cloned repository, so nothing is abbreviated:
 * hooks and `server.yaml` appear in full, and so do the files that only a later server would receive.
 */
import { structuredPatch } from "diff";
import { groupBy } from "../../../client/report/format.ts";
import type { JsonFields } from "../../../client/report/json-schema.ts";
import { sourceOf } from "../directory/applied-state.ts";
import { describeGrant, fileOf, type Grant, grantsOf, idOf, PEERS_NAME } from "../directory/grants.ts";
import {
  changedNames,
  isHook,
  namesIn,
  parseOverrideName,
  renderFiles,
  SERVER_FILE,
} from "../directory/managed-files.ts";
import { selectNewest } from "../membership.ts";
import type { Roster } from "../roster.ts";
import { changeOf } from "./apply-edit.ts";
import type { Edit } from "./plan-edit.ts";

export type Change = JsonFields<"setup_change">;

const CONTEXT_LINES = 3;
const WHOLE_FILE_LINES = 1_000_000;
const NEW_SERVERS = "new servers";

export function createChange(action: string, hosts: readonly string[], message: string): Change {
  return { action, hosts, message, file: null, lines: [] };
}

/** @param signedPaths the live paths by the fingerprint of their signer, or null if they are unknown */
export function describeRevocations(
  { revocations }: Edit,
  signedPaths: ReadonlyMap<string, readonly string[]> | null,
  keptKeys: readonly string[],
): readonly Change[] {
  const all = revocations.flatMap(({ server, grants }) =>
    Array.from(grants, ([grant, line]) => ({ grant, line, host: server.address })),
  );
  const detailsOf = (grant: Grant): readonly string[] => {
    if (fileOf(grant) === PEERS_NAME || !fileOf(grant).endsWith(".key")) return [];
    if (signedPaths === null)
      return ["  The live paths that it signed could not be listed. Check them with `ciruela status --all`."];
    const paths = signedPaths.get(idOf(grant)) ?? [];
    const advice = keptKeys.includes(idOf(grant))
      ? ""
      : ", which new servers will reject until you deploy them again or retire the key";
    return paths.length === 0
      ? ["  It has signed no live path that you may read."]
      : [`  It has signed these live paths${advice}:`, ...paths.map((path) => `    ${path}`)];
  };
  return Array.from(
    groupBy(all, ({ grant }) => grant),
    ([grant, group]) => {
      const hosts = group.map(({ host }) => host);
      const message = `Remove ${describeGrant(grant, group[0]?.line)} from ${hosts.join(", ")}.`;
      return { ...createChange("revoke", hosts, message), file: fileOf(grant), lines: detailsOf(grant) };
    },
  );
}

/** Describes everything but the revocations. */
export function describeEdit(
  { directory: { source } }: Edit,
  { members, added, leaving, dead }: Roster,
): readonly Change[] {
  const changes = members.map((server) => changeOf(server, source));
  const [newest] = selectNewest(members);
  const applied = newest?.state.record.history.length
    ? sourceOf(newest.state.record)
    : (newest?.state.files ?? source);
  const others = [
    NEW_SERVERS,
    ...namesIn(source).flatMap((name) => parseOverrideName(name)?.address ?? []),
  ].filter((address) => !members.some((each) => each.address === address));
  const differences = [
    ...changes.map((each) => ({ ...each, host: each.server.address })),
    ...Array.from(new Set(others), (host) => ({
      host,
      before: renderFiles(applied, host),
      after: renderFiles(source, host),
    })),
  ].flatMap(({ host, before, after }) =>
    changedNames(before, after)
      .map((file) => ({ host, file, old: before.get(file), text: after.get(file) }))
      .filter(
        ({ file, text }) => host !== NEW_SERVERS || !changes.some((each) => each.after.get(file) === text),
      ),
  );
  const groups = [
    ...groupBy(differences, ({ file, old, text }) => JSON.stringify([file, old, text])).values(),
  ];
  const restarted = changes.filter(({ restarts }) => restarts).map(({ server }) => server.address);
  return [
    ...groups.flatMap((group) =>
      group.slice(0, 1).map(({ file, old, text }) => {
        const hosts = group.map(({ host }) => host);
        const verb = old === undefined ? "Create" : text === undefined ? "Delete" : "Change";
        return {
          ...createChange(
            "file",
            hosts.filter((each) => each !== NEW_SERVERS),
            `${verb} ${file} on ${hosts.join(", ")}:`,
          ),
          file,
          lines: diffLinesOf(file, old ?? "", text ?? ""),
        };
      }),
    ),
    ...[...grantsOf(source)].flatMap(([grant, line]) => {
      const hosts = members
        .filter(({ state: { record } }) => [...record.revoked, ...record.revokedSince].includes(grant))
        .map(({ address }) => address);
      return hosts.length === 0
        ? []
        : createChange("restore", hosts, `Restore ${describeGrant(grant, line)}, which was revoked.`);
    }),
    ...(restarted.length === 0
      ? []
      : [createChange("restart", restarted, `Restart ${restarted.join(", ")}, one at a time.`)]),
    ...added.map(({ address, label }) =>
      createChange("add", [address], `Add the server ${address}, which gives the cluster key to ${label}.`),
    ),
    ...[...leaving, ...dead.flatMap(({ server }) => server ?? [])].map(({ address, label }) =>
      createChange(
        "remove",
        [address],
        `Remove the server ${address}, and uninstall Ciruela from ${label}. Its served files stay.`,
      ),
    ),
  ];
}

function diffLinesOf(file: string, before: string, after: string): readonly string[] {
  const context = isHook(file) || file === SERVER_FILE ? WHOLE_FILE_LINES : CONTEXT_LINES;
  const { hunks } = structuredPatch(file, file, before, after, undefined, undefined, { context });
  return hunks.flatMap(({ lines }, at) => [
    ...(at === 0 ? [] : ["  ..."]),
    ...lines.filter((line) => !line.startsWith("\\")).map((line) => `  ${line}`),
  ]);
}
