/** Looks beyond the path that a command is about, at a cost that does not depend on the number of paths. */
import { INVENTORY_ROUTE, parseInventory } from "../../../kernel/boundary/status/status-page-parser.ts";
import type { ImageId } from "../../../kernel/core/model/ids.ts";
import type { SurveyedServerAccess } from "../connection/access-denials.ts";
import { createStatusClient, mapConcurrently } from "../connection/status-client.ts";
import { surveyWithRetry } from "./read-image.ts";

/** Counts the paths, and finds some that serve `images` or a similar ID. With an older server, `live` has every path. */
export async function fetchInventory(
  servers: readonly SurveyedServerAccess[],
  images: readonly ImageId[],
  from: Parameters<typeof surveyWithRetry>[1],
) {
  const client = createStatusClient(from.access);
  const target = `${INVENTORY_ROUTE}?image=${images.join("&image=")}`;
  const responding = servers.filter(({ answered }) => answered);
  const pages = await mapConcurrently(responding, (server) => client.getFrom(server, target));
  if (pages.includes(null)) {
    const all = (await surveyWithRetry(null, from)).flatMap(({ holdings }) => holdings);
    const live = all.filter(({ state }) => state === "complete");
    return { pathCount: new Set(all.map(({ path }) => path)).size, live };
  }
  // The map keeps the last row of each directory, which is that of the server with the most paths.
  const rows = pages.flatMap(parseInventory).toSorted(([, a], [, b]) => a.paths - b.paths);
  const pathCount = [...new Map(rows).values()].reduce((sum, { paths }) => sum + paths, 0);
  return { pathCount, live: rows.flatMap(([, { live }]) => live) };
}
