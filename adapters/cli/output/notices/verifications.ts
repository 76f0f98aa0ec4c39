/** Names the paths whose trees a server has yet to identify, as after the restore of a backup. */
import type { SurveyedServer } from "../../../../kernel/client/survey/survey.ts";
import { compareNames, groupBy, joinNames } from "../../../client/report/format.ts";
import { printable } from "../../../client/report/text-formatting.ts";

/** Returns one message for each group of servers that verify the same paths. */
export function describeVerifications<Server extends SurveyedServer>(
  servers: readonly Server[],
  namesOf: (servers: readonly Server[]) => string,
): readonly { readonly servers: readonly Server[]; readonly message: string }[] {
  const pathsOf = ({ holdings }: Server): string =>
    joinNames(
      holdings
        .flatMap(({ path, isVerifying }) => (isVerifying ? printable(path) : []))
        .toSorted(compareNames),
    );
  const verifying = servers.filter(({ holdings }) => holdings.some(({ isVerifying }) => isVerifying));
  return [...groupBy(verifying, pathsOf)].map(([paths, group]) => ({
    servers: group,
    message: `${namesOf(group)} may be serving other files at ${paths}, as after a restore, and ${group.length === 1 ? "has" : "have"} yet to verify them`,
  }));
}
