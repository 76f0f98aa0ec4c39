/** The concise output of `ciruela sync --dry-run` for one upload to one cluster. */
import { servedImageOf } from "../../../../kernel/client/survey/release-history.ts";
import type { ImageId } from "../../../../kernel/core/model/ids.ts";
import { buildIdOf, type BuildIds } from "../../../../kernel/client/deployment/build-ids.ts";
import { pluralise } from "../../../plural.ts";
import { formatBytes, shellQuote, shortId } from "../../../client/report/text-formatting.ts";
import { alignColumns, compareNames, groupBy } from "../../../client/report/format.ts";
import { createServerNames } from "../../../client/report/server-names.ts";
import type { SurveyedServer } from "../../../client/report/server-state.ts";
import { describeDenial } from "../../../client/connection/diagnostics.ts";
import type { Emptiness } from "../../../../kernel/client/deployment/empty-tree.ts";
import { COPY_LINKS_ADVICE, EMPTINESS_PHRASES } from "../../../client/deployment/empty-messages.ts";

export type SyncPreview = {
  readonly source: string;
  readonly label: string;
  /** The ID of the build. */
  readonly image: ImageId;
  readonly builds: BuildIds;
  readonly files: number;
  readonly bytes: number;
  /** The total size of the blocks that the current version does not have. */
  readonly newBytes: number;
  /** Set if the upload would fail because an empty source would replace a version that has files. */
  readonly emptying: Emptiness | null;
  /** Why the servers would keep their current version, or null. */
  readonly obstacle: string | null;
  /** One line for each entry that would change. */
  readonly changeLines: readonly string[];
  /** A summary of the changes, or null if the current version could not be read. */
  readonly totals: string | null;
  readonly servers: readonly SurveyedServer[];
};

export function renderSyncPreview(preview: SyncPreview): readonly string[] {
  const { source, label, image, files, bytes, newBytes, emptying, servers } = preview;
  const { obstacle, changeLines, totals } = preview;
  const names = createServerNames(servers);
  const rows = [...groupBy(servers, (server) => stateOf(server, preview))]
    .map(([state, group]) => [names.list(group), state])
    .toSorted(([a = ""], [b = ""]) => compareNames(a, b));
  const upload = newBytes === 0 ? "nothing new to upload" : `${formatBytes(newBytes)} to upload`;
  const links =
    emptying === "dangling_links" ? `; the source ${EMPTINESS_PHRASES[emptying]}: ${COPY_LINKS_ADVICE}` : "";
  const outcome =
    emptying !== null
      ? `deploying ${shortId(image)} would delete every file in ${label}, which requires --allow-empty${links}`
      : obstacle === null
        ? `would deploy ${shortId(image)} to ${label}${totals === null ? "" : `: ${totals}`}`
        : `would not deploy ${shortId(image)} to ${label}, because ${obstacle}`;
  return [
    `Scanned ${shellQuote(source)}: ${pluralise(files, "file")}, ${formatBytes(bytes)} (${upload}).`,
    ...alignColumns(rows).map((row) => `  ${row}`),
    ...changeLines,
    `Dry run: ${outcome}. Nothing was changed.`,
  ];
}

function stateOf(server: SurveyedServer, { image, builds }: SyncPreview): string {
  if (!server.answered) return server.denial === null ? "unreachable" : describeDenial(server.denial);
  if (server.isConfigured === false) return "not configured for this path";
  const live = servedImageOf(server);
  if (live === null)
    return server.missing
      ? `serving ${shortId(buildIdOf(builds, server.missing.image), [image])} with missing files`
      : "no version yet";
  const build = buildIdOf(builds, live);
  return build === image ? "already serving this version" : `serving ${shortId(build, [image])}`;
}
