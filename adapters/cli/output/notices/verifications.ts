/** Names the paths whose trees a server has yet to identify, as after the restore of a backup. */
import type { SurveyedServer } from "../../../../kernel/client/survey/survey.ts";
import { compareNames, groupBy, joinNames } from "../../../client/report/format.ts";
import { printable } from "../../../client/report/text-formatting.ts";
import { hasDamagedCopy } from "./stalled-downloads.ts";

/** Returns one message for each group of servers that verify the same paths. */
export function describeVerifications<Server extends SurveyedServer>(
  servers: readonly Server[],
  namesOf: (servers: readonly Server[]) => string,
): readonly { readonly servers: readonly Server[]; readonly message: string }[] {
  // A tree that has failed its verification is reported as damaged.
  const unverifiedOf = (server: Server): readonly string[] =>
    server.holdings.flatMap(({ path, isVerifying }) =>
      isVerifying && !hasDamagedCopy(server, path) ? printable(path) : [],
    );
  const pathsOf = (server: Server): string => joinNames(unverifiedOf(server).toSorted(compareNames));
  const verifying = servers.filter((server) => unverifiedOf(server).length > 0);
  return [...groupBy(verifying, pathsOf)].map(([paths, group]) => ({
    servers: group,
    message: `${namesOf(group)} may be serving other files at ${paths}, as after a restore, and ${group.length === 1 ? "has" : "have"} yet to verify them`,
  }));
}
