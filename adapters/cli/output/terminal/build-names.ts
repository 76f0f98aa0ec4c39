/**
 * Replaces abbreviated image IDs in a line with the IDs of their builds.
 *
 * Most messages are shared with the plain format, which names images, and some come from the servers. Replacing the IDs
 * where a line is written covers them all. A complete ID stays, because only options such as `--old-image` need one.
 */
import { buildIdOf, type BuildIds } from "../../../../kernel/client/deployment/build-ids.ts";
import { shortId } from "../../../client/report/text-formatting.ts";

export function withBuildIds(line: string, builds: BuildIds): string {
  return line.replace(/(?<![\w./-])[0-9a-f]{8}(?![\w/-]|\.\w)/g, (word) => {
    const image = [...builds.keys()].find((each) => each.startsWith(word));
    return image === undefined ? word : shortId(buildIdOf(builds, image));
  });
}
