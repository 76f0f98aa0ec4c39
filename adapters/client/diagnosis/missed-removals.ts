/**
 * Finds deleted or expired paths that servers without the `records` feature still serve. In a listing, such a path looks
 * like a deployment that the other servers have missed. Only their history pages show that they have removed it.
 */
import { parsePathRules } from "../../../kernel/boundary/status/record-pages.ts";
import { historyPagePath, type JsonPage } from "../../../kernel/boundary/status/status-page-parser.ts";
import { supportsRecords } from "../../../kernel/client/records/commands.ts";
import type { SurveyedServer } from "../../../kernel/client/survey/survey.ts";
import { keyOf, type VPath } from "../../../kernel/core/model/ids.ts";
import { groupBy } from "../report/format.ts";
import type { MissedRemoval } from "../report/notices/missed-removals.ts";
import { mapConcurrently } from "../connection/status-client.ts";

const REMOVAL_PATHS_MAX = 500;
const REMOVAL_QUERIES_PER_PATH_MAX = 4;

export async function findMissedRemovals<Server extends SurveyedServer>(
  servers: readonly Server[],
  get: (server: Server, page: string) => Promise<JsonPage | null>,
): Promise<readonly MissedRemoval[]> {
  const responding = servers.filter(({ answered, isConfigured }) => answered && isConfigured !== false);
  const upgraded = responding.filter(supportsRecords);
  if (upgraded.length === responding.length) return [];
  const copies = responding.flatMap((server) => server.holdings.map((holding) => ({ ...holding, server })));
  const candidates = [...groupBy(copies, ({ path }) => path)].flatMap(([path, group]) => {
    const holders = new Set(group.map(({ server }) => server));
    const older = group.flatMap(({ server, state }) =>
      state === "complete" && !supportsRecords(server) ? [server] : [],
    );
    const absent = upgraded.filter((server) => !holders.has(server));
    const signedAt = Math.max(...group.map(({ since }) => Date.parse(since) || 0));
    return older.length > 0 && absent.length > 0 ? [{ path, older, absent, signedAt }] : [];
  });
  const found = await mapConcurrently(
    candidates.slice(0, REMOVAL_PATHS_MAX),
    async ({ path, older, absent, signedAt }) => {
      for (const server of selectServersToQuery(absent, path)) {
        const rules = parsePathRules((await get(server, historyPagePath(path))) ?? {});
        if (Math.max(rules?.deletedAt ?? -1, rules?.expiredAt ?? -1) >= signedAt)
          return [{ path, servers: older }];
      }
      return [];
    },
  );
  return found.flat();
}

/** Prefers servers with other paths in the same base directory, since the rest may not be configured for it. */
function selectServersToQuery<Server extends SurveyedServer>(
  servers: readonly Server[],
  path: VPath,
): readonly Server[] {
  const rank = ({ holdings }: Server): number =>
    Number(holdings.some((each) => keyOf(each.path) === keyOf(path)));
  return servers.toSorted((a, b) => rank(b) - rank(a)).slice(0, REMOVAL_QUERIES_PER_PATH_MAX);
}
