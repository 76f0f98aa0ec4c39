/** Combines the voter lists on the servers' diagnostics pages into the summary that `status` and `doctor` print. */
import type { Diagnostics, VoterDiagnostics } from "../../../../kernel/boundary/status/diagnostics-page.ts";
import { keyOf, type VPath } from "../../../../kernel/core/model/ids.ts";
import { majorityOf } from "../../../../kernel/core/model/votes.ts";
import type { JsonFields, NestedJsonFields } from "../../output/json/json-schema.ts";
import { compareNames, joinWithAnd } from "../../output/terminal/format.ts";
import { printable, shellQuote } from "../../output/text-formatting.ts";
import type { SurveyedServerAccess } from "./access-denials.ts";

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
type VoterRisk = {
  readonly reason: "voters_at_risk" | "voters_blocked";
  readonly message: string;
  readonly remedy: string;
  /** The voters that are not available. */
  readonly hosts: readonly string[];
};

/** Returns the newest voter list of each base directory that has one, or only that of `path`. */
export function assessVoters(
  servers: readonly DiagnosedServer[],
  path: VPath | null,
): readonly VoterHealth[] {
  const newest = new Map<string, VoterDiagnostics>();
  for (const [key, { voters }] of servers.flatMap(({ diagnostics }) =>
    Object.entries(diagnostics?.directories ?? {}),
  ))
    if (voters && (path === null || key === keyOf(path)) && voters.epoch > (newest.get(key)?.epoch ?? 0))
      newest.set(key, voters);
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
    return { list, summary, risk: riskOf(list, servers.length) };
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

function riskOf({ path, voters }: VoterHealth["list"], serverCount: number): VoterRisk | null {
  const hosts = voters.filter(({ state }) => state !== "voting").map(nameOf);
  const available = voters.length - hosts.length;
  const spare = available - majorityOf(voters.length);
  if (spare > 0 || (spare === 0 && serverCount === 1)) return null;
  const missing = hosts.length === 0 ? "" : `; missing: ${hosts.join(", ")}`;
  const count = printable(`${available} of ${voters.length} voters available${missing}`);
  const command = (verb: string, operands: string): string =>
    `\`ciruela voters ${verb} -d ${printable(shellQuote(path))} ${operands}\``;
  if (spare < 0)
    return {
      reason: "voters_blocked",
      message: `conditional changes of ${printable(path)} are blocked (${count})`,
      remedy: `start the missing voters; if they are permanently lost, or this is a restored copy, run ${command("reset", "HOST...")}`,
      hosts,
    };
  return {
    reason: "voters_at_risk",
    message: `one more failure would block conditional changes of ${printable(path)} (${count})`,
    remedy:
      hosts.length === 0
        ? `use three voters, which ${command("add", "SERVER HOST")} adds one at a time`
        : `start the missing voters, or run ${command("replace", "OLD NEW HOST")}`,
    hosts,
  };
}

function nameOf({ name, hostname }: NestedJsonFields<"voter">): string {
  return hostname ?? name;
}
