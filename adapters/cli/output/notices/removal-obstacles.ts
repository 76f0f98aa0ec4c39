/** The messages and remedies of `ciruela safe-to-remove`. */
import type { RemovalObstacle, VoterDependency } from "../../../../kernel/client/survey/safe-removal.ts";
import { unreachable } from "../../../../kernel/core/base/assert.ts";
import { joinNames } from "../../../client/report/format.ts";
import type { JsonFields } from "../../../client/report/json-schema.ts";
import type { Warning } from "../../../client/report/reporter.ts";
import { printable, quoted, shellQuote } from "../../../client/report/text-formatting.ts";

export function describeObstacle(obstacle: RemovalObstacle): JsonFields<"obstacle"> {
  const { kind, servers } = obstacle;
  const [message, remedy] = textsOf(obstacle, joinNames(servers));
  return { kind, message: printable(message), remedy: printable(remedy), servers };
}

export function describeDependency({ key, servers, isChosen }: VoterDependency): Warning {
  const path = `/${key}`;
  const voters = !isChosen
    ? `one of ${joinNames(servers)}, and wait while it is down`
    : `${joinNames(servers)}, and wait while ${servers.length === 1 ? "it" : "either"} is down`;
  const message = `conditional changes of ${path}, such as \`patch\`, will depend on ${voters}: keep three voters to avoid that`;
  return { reason: "voters_at_risk", message: printable(message), path, depends_on: servers };
}

function textsOf(obstacle: RemovalObstacle, servers: string): readonly [message: string, remedy: string] {
  switch (obstacle.kind) {
    case "unknown_server":
      return [
        `no known server is named ${quoted(obstacle.name)}`,
        "check the spelling, or give its address if no server lists it any more",
      ];
    case "ambiguous_server":
      return [`${quoted(obstacle.name)} matches ${servers}`, "give the address or machine ID of each server"];
    case "may_not_read":
      return [
        `this client cannot read every base directory of ${servers}`,
        "use -i to give a master key, and a download key for each directory that enforces them",
      ];
    case "older_server":
      return [
        `the voters are not reported by ${servers}`,
        "upgrade all servers, with the `membership` feature",
      ];
    case "unreachable":
      return [
        `no response from ${servers}, whose versions and voters are therefore unknown`,
        "start each server, and check that this machine can reach it; for a server that is lost, delist it and run `ciruela doctor` instead",
      ];
    case "none_remaining":
      return [
        "no other server responds, so none would remain",
        "start the new servers, and give one as HOST",
      ];
    case "listed":
      return [
        `${obstacle.name} is still listed by ${servers}`,
        "once no version is missing, remove it from peers.txt or DNS",
      ];
    case "voter":
      return [`the voters of /${obstacle.key} still include ${servers}`, seatRemedyOf(obstacle)];
    case "no_majority":
      return [
        `the voters of /${obstacle.key} have no majority without ${servers}`,
        "wait for them to join, or start them if they are down; `ciruela voters list` shows their states",
      ];
    case "not_served":
      return [
        `no remaining server that responds has the base directory /${obstacle.key}`,
        "configure it on the remaining servers, or remove its configuration from the old ones",
      ];
    case "missing_version":
      return [
        `the version of ${obstacle.path} on the old servers is missing on ${servers}`,
        "keep a server that has it in peers.txt until `ciruela status` shows it there, or deploy the path again",
      ];
    default:
      return unreachable(obstacle);
  }
}

function seatRemedyOf({ key, mode }: Extract<RemovalObstacle, { kind: "voter" }>): string {
  if (mode === "automatic")
    return "the seats move once most of the current voters no longer list these servers, so give the old servers the new peers.txt too";
  const change =
    mode === "pinned"
      ? "change `voters` in server.yaml on every server, and reload them"
      : `run \`ciruela voters replace -d ${shellQuote(`/${key}`)} OLD NEW HOST\` or \`ciruela voters remove\``;
  return `the list is ${mode}, so ${change} while the old servers are in peers.txt`;
}
