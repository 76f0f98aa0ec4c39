/** Finds and explains the downloads that cannot finish by themselves, which is the state after an interrupted upload. */
import type { SurveyedServer } from "../../../../kernel/client/survey/survey.ts";
import type { ImageId, VPath } from "../../../../kernel/core/model/ids.ts";
import { groupBy } from "../terminal/format.ts";
import { printable, shortId } from "../text-formatting.ts";

export type StalledDownload = {
  readonly path: VPath;
  readonly image: ImageId;
  readonly message: string;
};

export const STALLED_DOWNLOAD_REMEDY =
  "if its upload was interrupted, run the same command again to resume it, or `ciruela release stop` to abandon it; the servers wait up to two minutes for it, and do not catch up on earlier versions meanwhile";

/** A download is stalled only if no server has a source, because one server with a source supplies the others. */
export function findStalledDownloads(servers: readonly SurveyedServer[]): readonly StalledDownload[] {
  const holdings = servers.flatMap((server) => (server.answered ? server.holdings : []));
  return [...groupBy(holdings, ({ path, image }) => `${image} ${path}`).values()].flatMap((copies) => {
    const [first] = copies;
    if (first === undefined || copies.some(({ hasSource }) => hasSource !== false)) return [];
    const { path, image } = first;
    return {
      path,
      image,
      message: `no reachable server has all of ${shortId(image)} for ${printable(path)}`,
    };
  });
}
