/**
 * Describes which version a path serves after a failed deployment. The upload protocol does not report this, so the
 * description relies on a later survey and covers only the servers that responded.
 */
import { servedImageOf } from "../../../../kernel/client/survey/release-history.ts";
import type { SurveyedServer } from "../../../../kernel/client/survey/survey.ts";
import type { ImageId } from "../../../../kernel/core/model/ids.ts";
import { pluralise } from "../../../plural.ts";
import { shortId } from "../text-formatting.ts";
import { compareNames, groupBy, joinWithAnd } from "./format.ts";
import type { ServerNames } from "./server-names.ts";

export type LiveVersionQuery = {
  readonly path: string;
  /** The image whose deployment failed. */
  readonly failed: ImageId;
  /**
   * False if the live version may have changed during the deployment, so the message must not claim that it is "still"
   * live.
   */
  readonly isUndisturbed: boolean;
};

export function describeLiveVersion(
  { path, failed, isUndisturbed }: LiveVersionQuery,
  survey: readonly SurveyedServer[],
  names: ServerNames,
): string {
  const servers = survey.filter(({ isConfigured }) => isConfigured !== false);
  if (survey.length > 0 && servers.length === 0) return `No server is configured for ${path}.`;
  const responding = servers.filter(({ answered }) => answered);
  if (responding.length === 0) return `Run \`ciruela status\` to see which version ${path} is serving.`;
  const groups = [...groupBy(responding, servedImageOf)];
  const images = groups.flatMap(([image]) => image ?? []);
  if (groups.length > 1) {
    const parts = groups
      .map(([image, holders]) => ({ image, holders: names.list(holders) }))
      .toSorted((a, b) => compareNames(a.holders, b.holders))
      .map(({ image, holders }) => `${image === null ? "nothing" : shortId(image, images)} on ${holders}`);
    return `${path} is serving ${parts.length === 2 ? parts.join(", and ") : joinWithAnd(parts)}.`;
  }
  const scope =
    responding.length === servers.length
      ? ""
      : ` on ${responding.length} of ${pluralise(servers.length, "server")}`;
  const [image] = images;
  if (image === undefined) return `${path} has no live version${scope}.`;
  return `${path} is ${isUndisturbed && image !== failed ? "still " : ""}serving ${shortId(image, [failed])}${scope}.`;
}
