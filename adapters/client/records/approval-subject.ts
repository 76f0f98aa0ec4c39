/** Shows an approver what the cluster knows about a path and an image, because an approval names only their IDs. */
import type { ImageId, VPath } from "../../../kernel/core/model/ids.ts";
import { surveyCluster } from "../../client/read/read-image.ts";
import { fetchVersionHistory, formatSignedBy } from "../../client/read/version-history.ts";
import { formatAnnotations } from "../../client/report/notices/record-messages.ts";
import type { Reporter } from "../../client/report/reporter.ts";
import { printable, shortId } from "../../client/report/text-formatting.ts";
import type { ReadSettings } from "../../client/settings.ts";
import { NO_TRUST } from "../../client/trust/trusted-keys.ts";

const SURVEY_TIMEOUT_MS = 3_000;
const PATHS_MAX = 5;

/** Returns false, and prints nothing, if no server responds. */
export async function printApprovalSubject(
  { path, access, entryPoints }: Pick<ReadSettings, "access" | "entryPoints"> & { readonly path: VPath },
  images: readonly ImageId[],
  reporter: Reporter,
): Promise<boolean> {
  const from = { access, entryPoints, deadlineMs: SURVEY_TIMEOUT_MS };
  const servers = await surveyCluster(null, from);
  if (!servers.some(({ answered }) => answered)) return false;
  const live = servers.flatMap(({ holdings }) => holdings).filter(({ state }) => state === "complete");
  const describe = async (at: VPath, image: string): Promise<string> => {
    const history = await fetchVersionHistory(at, from, NO_TRUST, reporter);
    const version = history.ok ? history.value.versions.find((each) => each.image === image) : undefined;
    const details = version && [printable(formatSignedBy(version)), formatAnnotations(version.annotations)];
    return [`${printable(at)} is serving ${shortId(image)}`, ...(details ?? [])].filter(Boolean).join(", ");
  };
  const current = live.find((each) => each.path === path);
  const lines = await Promise.all([
    current === undefined
      ? `note: ${printable(path)} has no live version: check the path, unless it is new`
      : describe(path, current.image),
    ...images
      .filter((image) => image !== current?.image)
      .flatMap((image): readonly (string | Promise<string>)[] => {
        const paths = [...new Set(live.filter((each) => each.image === image).map((each) => each.path))];
        return paths.length === 0
          ? [
              `note: no path of this cluster is serving ${shortId(image)}: confirm its content with the person who deploys it`,
            ]
          : paths.slice(0, PATHS_MAX).map((each) => describe(each, image));
      }),
  ]);
  for (const line of lines) reporter.note(line);
  return true;
}
