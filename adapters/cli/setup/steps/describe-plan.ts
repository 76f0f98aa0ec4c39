/**
 * Describes a plan for the user to confirm. The directory may come from a cloned repository, so nothing is abbreviated:
 * hooks and `server.yaml` appear in full, and so do the files that only a later server would receive.
 */
import { structuredPatch } from "diff";
import type { Edit } from "../../../../kernel/client/setup/edit/edit.ts";
import { sourceOf } from "../../../../kernel/client/setup/files/applied-state.ts";
import { type Formats, renderFiles } from "../../../../kernel/client/setup/files/formats.ts";
import {
  describeGrant,
  fileOf,
  type Grant,
  grantsOf,
  idOf,
  isRetired,
  PEERS_NAME,
} from "../../../../kernel/client/setup/files/grants.ts";
import {
  changedNames,
  isHook,
  namesIn,
  parseOverrideName,
  SERVER_FILE,
} from "../../../../kernel/client/setup/files/managed-files.ts";
import { planRepair } from "../../../../kernel/client/setup/hosts/cluster-keys.ts";
import type { Server } from "../../../../kernel/client/setup/hosts/host.ts";
import { selectNewest } from "../../../../kernel/client/setup/hosts/membership.ts";
import { updateOf } from "../../../../kernel/client/setup/plan/plan-edit.ts";
import type { Plan } from "../../../../kernel/client/setup/plan/plan-setup.ts";
import { findSteps, type Join, type StepKind } from "../../../../kernel/client/setup/steps.ts";
import { groupBy } from "../../../client/report/format.ts";
import type { JsonFields } from "../../../client/report/json-schema.ts";
import { printable } from "../../../client/report/text-formatting.ts";
import type { Session } from "../session.ts";

export type Change = JsonFields<"setup_change">;

const CONTEXT_LINES = 3;
const WHOLE_FILE_LINES = 1_000_000;
const NEW_SERVERS = "new servers";

function createChange(action: string, hosts: readonly string[], message: string): Change {
  return { action, hosts, message, file: null, lines: [] };
}

/** @param signedPaths the live paths by the fingerprint of their signer, or null if they are unknown */
export function describeRevocations(
  { revocations }: Edit,
  signedPaths: ReadonlyMap<string, readonly string[]> | null,
  kept: readonly Grant[],
  formats: Formats,
): readonly Change[] {
  const all = revocations.flatMap(({ server, grants }) =>
    Array.from(grants, ([grant, line]) => ({ grant, line, host: server.address })),
  );
  const detailsOf = (grant: Grant): readonly string[] => {
    if (fileOf(grant) === PEERS_NAME || !fileOf(grant).endsWith(".key")) return [];
    if (signedPaths === null)
      return ["  The live paths that it signed could not be listed. Check them with `ciruela status --all`."];
    const paths = signedPaths.get(idOf(grant)) ?? [];
    const advice = kept.some((each) => idOf(each) === idOf(grant))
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
      const others = kept.filter((each) => idOf(each) === idOf(grant));
      const message = `Remove ${describeGrant(grant, group[0]?.line ?? "", formats)} from ${hosts.join(", ")}.`;
      return {
        ...createChange("revoke", hosts, message),
        file: fileOf(grant),
        lines: [
          ...others.map((each) =>
            isRetired(each)
              ? `  It counts as retired once ${fileOf(each)} is applied.`
              : `  It still works through ${fileOf(each)}.`,
          ),
          ...detailsOf(grant),
        ],
      };
    },
  );
}

/** Describes the pending changes other than the revocations. */
export function describeChanges(plan: Plan, { formats }: Session): readonly Change[] {
  const { edit, roster } = plan;
  if (edit !== null && edit.obstacles.length > 0) return [];
  const repairs = planRepair(roster).servers.map(({ address, label }) =>
    createChange(
      "cluster_key",
      [address],
      `Give the current cluster key to ${label}, which has missed a rotation.`,
    ),
  );
  return [...(edit === null ? [] : describeEdit(edit, plan, formats)), ...repairs];
}

function describeEdit(
  edit: Edit,
  { roster: { members, added, leaving, dead } }: Plan,
  formats: Formats,
): readonly Change[] {
  const { source } = edit.directory;
  const changes = members.flatMap((server) => updateOf(server, edit, formats) ?? []);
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
      before: renderFiles(applied, host, formats),
      after: renderFiles(source, host, formats),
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
        const lines = diffLinesOf(file, old ?? "", text ?? "");
        const verb = old === undefined ? "Create" : text === undefined ? "Delete" : "Change";
        return {
          ...createChange(
            "file",
            hosts.filter((each) => each !== NEW_SERVERS),
            `${verb} ${file} on ${hosts.join(", ")}${lines.length === 0 ? "." : ":"}`,
          ),
          file,
          lines,
        };
      }),
    ),
    ...[...grantsOf(source, formats)].flatMap(([grant, line]) => {
      const hosts = members
        .filter(({ state: { record } }) => [...record.revoked, ...record.revokedSince].includes(grant))
        .map(({ address }) => address);
      return hosts.length === 0
        ? []
        : createChange(
            "restore",
            hosts,
            `Restore ${describeGrant(grant, line, formats)}, which was revoked.`,
          );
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

export function describeKeyChange({ servers }: Plan, { command }: Session): readonly Change[] {
  if (!command.rotatesKey && !command.dropsOldKey) return [];
  const hosts = servers.map(({ address }) => address);
  const action = command.rotatesKey ? "Activate a new" : "Drop the old";
  return [createChange("cluster_key", hosts, `${action} cluster key on ${hosts.join(", ")}.`)];
}

/** Describes the upgrades and joins, in one line for each server. */
export function describeInstallations({ steps, roster, servers, edit }: Plan, { command }: Session) {
  const isOther = ({ label }: Server): boolean => !servers.some((each) => each.label === label);
  const hasOtherChanges =
    command.rotatesKey ||
    command.dropsOldKey ||
    (edit?.isPending === true && findSteps(steps, "save_revision").length > 0);
  return [...servers, ...roster.leaving.filter(isOther)].map(({ label, address, state }) => {
    const isOwn = ({ server }: { readonly server: Server }): boolean => server.label === label;
    const has = (kind: StepKind): boolean =>
      findSteps(steps, kind).some((step) => step.servers.some((each) => each.label === label));
    const { program = null, checksConfiguration = false } =
      findSteps(steps, "upload")
        .flatMap(({ installations }) => installations)
        .find(isOwn) ?? {};
    const peers = findSteps(steps, "add_peers")[0]?.writes.find(isOwn)?.peers ?? [];
    const operation = has("start") ? "join" : has("upgrade") ? "upgrade" : null;
    const actions = [
      ...(program === null
        ? []
        : checksConfiguration
          ? [
              `check the configuration with ${program.name}`,
              `downgrade from ${state.version} to ${program.release}`,
            ]
          : [`install ${program.release} from ${program.name}`]),
      ...(has("initialise") ? [`configure it as ${address}`] : []),
      ...(operation === null ? [] : [operation === "join" ? "start the server" : "restart the server"]),
      ...(peers.length === 0 ? [] : [`add ${peers.join(", ")} to peers.txt`]),
    ];
    const isIdle = actions.length === 0;
    return {
      isIdle,
      line: printable(
        `${label}: ${isIdle ? `nothing ${hasOtherChanges ? "else " : ""}to do` : `would ${actions.join(", ")}`}`,
      ),
      fields: {
        host: label,
        address,
        operation,
        install: program?.release ?? null,
        new_peers: peers,
      },
    };
  });
}

/** Describes the members' files that no revision has. Their content can be secret, so it is not shown. */
export function describeCopies(joins: readonly Join[]): readonly Change[] {
  const all = joins.flatMap(({ server, copied, skipped }) => [
    ...copied.map((file) => ({ server, file, action: "copy" })),
    ...skipped.map((file) => ({ server, file, action: "skip" })),
  ]);
  return [...groupBy(all, ({ action, file }) => `${action} ${file}`).values()].flatMap((group) =>
    group.slice(0, 1).map(({ action, file }) => {
      const labels = group.map(({ server }) => server.label).join(", ");
      const message =
        action === "copy"
          ? `Copy ${file}, which every member has, to ${labels}.`
          : `Do not copy ${file} to ${labels}, because not every member has the same file.`;
      return {
        ...createChange(
          action,
          group.map(({ server }) => server.address),
          message,
        ),
        file,
      };
    }),
  );
}
