/** Combines the voter lists on the servers' diagnostics pages into the summary that `status` and `doctor` print. */
import type { Diagnostics, VoterDiagnostics } from "../../../../kernel/boundary/status/diagnostics-page.ts";
import { type VPath } from "../../../../kernel/core/model/ids.ts";
import type { JsonFields, NestedJsonFields } from "../../../client/report/json-schema.ts";
import { type VoterRisk, voterRiskOf } from "../../../client/report/notices/voter-messages.ts";
import { compareNames, joinWithAnd } from "../../../client/report/format.ts";
import { printable } from "../../../client/report/text-formatting.ts";
import type { SurveyedServerAccess } from "../../../client/connection/access-denials.ts";
import { directoriesOf } from "../../../client/diagnosis/cluster-facts.ts";

export type DiagnosedServer = {
  readonly survey: Pick<
    SurveyedServerAccess,
    "machine" | "hostname" | "address" | "answered" | "denial" | "isUntried"
  >;
  readonly diagnostics: Diagnostics | null;
};

export type VoterHealth = {
  readonly list: JsonFields<"voters">;
  /** For example, "/site: web1, web2 and web3 (automatic)". */
  readonly summary: string;
  readonly risk: VoterRisk | null;
};

/** Returns the newest voter list of each base directory that has one, or only that of `path`. */
export function assessVoters(
  servers: readonly DiagnosedServer[],
  path: VPath | null,
): readonly VoterHealth[] {
  const newest = new Map<string, VoterDiagnostics>();
  for (const { key, voters } of servers.flatMap((server) => directoriesOf(server, path)))
    if (voters && voters.epoch > (newest.get(key)?.epoch ?? 0)) newest.set(key, voters);
  return Array.from(newest, ([key, { cluster_id, epoch, mode, members }]) => {
    const voters = members
      .map(({ machine_id, name, addr }): NestedJsonFields<"voter"> => {
        const server = servers.find(({ survey }) =>
          survey.machine === null ? survey.address === addr : survey.machine === machine_id,
        );
        const { hostname = null, address = addr } = server?.survey ?? {};
        return { name, hostname, address, machine_id, state: stateOf(server, key, cluster_id) };
      })
      .toSorted(
        (a, b) =>
          Number(b.state === "voting") - Number(a.state === "voting") || compareNames(nameOf(a), nameOf(b)),
      );
    const list = { path: `/${key}`, cluster_id, epoch, mode, guarded: true, voters };
    const summary = printable(`/${key}: ${joinWithAnd(voters.map(nameOf))} (${mode})`);
    const missing = voters.filter(({ state }) => state !== "voting").map(nameOf);
    const areRunning = voters.every(({ state }) => state !== "unreachable");
    return { list, summary, risk: voterRiskOf(list, missing, servers.length, areRunning) };
  });
}

/** A running server that reports nothing about its seat, such as an older one, is assumed to vote. */
function stateOf(server: DiagnosedServer | undefined, key: string, cluster: string | null): string {
  if (server === undefined) return "unreachable";
  const { answered, denial, isUntried } = server.survey;
  if (!answered && denial === null && isUntried !== true) return "unreachable";
  if (answered && server.diagnostics !== null && !Object.hasOwn(server.diagnostics.directories, key))
    return "not_voting";
  const own = server.diagnostics?.directories[key]?.voters;
  return own === undefined || (own?.is_voting === true && own.cluster_id === cluster)
    ? "voting"
    : "not_voting";
}

function nameOf({ name, hostname }: NestedJsonFields<"voter">): string {
  return hostname ?? name;
}
