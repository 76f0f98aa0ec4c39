/** Finds and explains the downloads that cannot finish by themselves, which is the state after an interrupted upload. */
import { hasCode } from "../../../../kernel/boundary/status/reported-problem.ts";
import type { SurveyedServer } from "../../../../kernel/client/survey/survey.ts";
import { quoteShellArgument } from "../../../../kernel/core/base/shell-quote.ts";
import type { ImageId, VPath } from "../../../../kernel/core/model/ids.ts";
import { groupBy } from "../../../client/report/format.ts";
import { printable, shortId } from "../../../client/report/text-formatting.ts";

export type StalledDownload = {
  readonly path: VPath;
  readonly image: ImageId;
  readonly message: string;
  readonly remedy: string;
};

/** A download is stalled only if no server has a source, because one server with a source supplies the others. */
export function findStalledDownloads(
  servers: readonly SurveyedServer[],
  nameOf: (image: ImageId) => string = shortId,
): readonly StalledDownload[] {
  const holdings = servers.flatMap((server) => (server.answered ? server.holdings : []));
  return [...groupBy(holdings, ({ path, image }) => `${image} ${path}`).values()].flatMap((copies) => {
    const [first] = copies;
    if (first === undefined || copies.some(({ hasSource }) => hasSource !== false)) return [];
    const { path, image } = first;
    const isLive = holdings.some((each) => each.path === path && each.state === "complete");
    const isRepair = servers.some((server) => isDamagedImage(server, path, image));
    // A server reports this only after the uploader has declined the data, so resuming cannot help.
    const isDeclined = servers.some(({ problems }) =>
      problems.some((each) => each.about === `download ${path}` && hasCode(each, "no_source")),
    );
    const isBlocked = isDeclined || servers.some((server) => hasDamagedCopy(server, path));
    return {
      path,
      image,
      message: `no reachable server has all of ${nameOf(image)} for ${printable(path)}`,
      remedy: isRepair ? REPAIR_REMEDY : isBlocked ? DAMAGED_BASE_REMEDY : remedyFor(path, isLive),
    };
  });
}

export function hasDamagedCopy({ problems }: SurveyedServer, path: VPath): boolean {
  return problems.some(({ about }) => about === `damage of ${path}`);
}

/** A repair is the only holding of its path, whereas an update is listed after the version that it replaces. */
export function isDamagedImage(server: SurveyedServer, path: VPath, image: ImageId): boolean {
  return hasDamagedCopy(server, path) && server.holdings.find((each) => each.path === path)?.image === image;
}

const REPAIR_REMEDY = "to repair the damaged copy, start a server that has this version, or deploy it again";
const DAMAGED_BASE_REMEDY =
  "the upload may need a damaged file: start a server that has it, restore all damaged files in one `ciruela patch`, or deploy again (with `--retain '!FILE'` if only `retain` keeps the file)";

/** `release stop` needs a version to return to. Without `-d`, it would stop a deployment to the target's destination. */
function remedyFor(path: VPath, hasLiveVersion: boolean): string {
  const stop = `, or abandon it with \`ciruela release stop -d ${printable(quoteShellArgument(path))}\` and the same hosts or target`;
  return `if its upload was interrupted, repeat that upload to resume it${hasLiveVersion ? stop : ""}; the servers wait up to two minutes for it, and fetch no earlier version of this path until then`;
}
