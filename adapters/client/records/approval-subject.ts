/** Shows an approver what the cluster knows about a path and an image, because an approval names only their IDs. */
import { errorResult, okResult, type Result } from "../../../kernel/core/base/result.ts";
import type { ImageId, VPath } from "../../../kernel/core/model/ids.ts";
import { isReadAccessDenied } from "../connection/access-denials.ts";
import { fetchInventory } from "../read/fetch-inventory.ts";
import { surveyCluster } from "../read/read-image.ts";
import { fetchVersionHistory, formatSignedBy } from "../read/version-history.ts";
import { formatAnnotations } from "../report/notices/record-messages.ts";
import type { Reporter } from "../report/reporter.ts";
import { printable, shortId } from "../report/text-formatting.ts";
import { NO_TRUST } from "../trust/trusted-keys.ts";
import type { RecordCommand } from "./record-tasks.ts";

const SURVEY_TIMEOUT_MS = 3_000;
const PATHS_MAX = 5;
const SUFFIX_DIGITS = 8;

/** Returns whether any server has responded. Fails for an ID that looks like a mistyped live one. */
export async function printApprovalSubject(
  { path, access, entryPoints }: RecordCommand,
  images: readonly ImageId[],
  reporter: Reporter,
): Promise<Result<boolean, "no_such_version">> {
  const from = { access, entryPoints, deadlineMs: SURVEY_TIMEOUT_MS };
  const servers = await surveyCluster(path, from);
  if (isReadAccessDenied(servers)) {
    reporter.note(
      `warning: none of your keys may read ${printable(path)}, and \`approve\` needs read access`,
    );
    return okResult(true);
  }
  if (!servers.some(({ answered }) => answered)) return okResult(false);
  const own = servers.flatMap(({ holdings }) => holdings).filter(({ state }) => state === "complete");
  const live = [...own, ...(await fetchInventory(servers, images, from)).live];
  const unknown = images.filter((image) => live.every((each) => each.image !== image));
  const similar = live.find((each) => unknown.some((image) => looksMistyped(image, each.image)));
  if (similar !== undefined)
    return errorResult(
      "no_such_version",
      `nothing was approved, because the image ID looks mistyped: ${printable(similar.path)} is serving ${printable(similar.image)}`,
    );
  const current = live.filter((each) => each.path === path).slice(0, 1);
  const elsewhere = images.flatMap((image) => {
    const holdings = live.filter((each) => each.image === image && each.path !== path);
    return [...new Map(holdings.map((each) => [each.path, each])).values()].slice(0, PATHS_MAX);
  });
  const describe = async ({ path: at, image }: { path: VPath; image: string }): Promise<string> => {
    const history = await fetchVersionHistory(at, from, NO_TRUST, reporter);
    const version = history.ok ? history.value.versions.find((each) => each.image === image) : undefined;
    const details = version && [printable(formatSignedBy(version)), formatAnnotations(version.annotations)];
    return [`${printable(at)} is serving ${shortId(image)}`, ...(details ?? [])].filter(Boolean).join(", ");
  };
  if (current.length === 0)
    reporter.note(`note: ${printable(path)} has no live version: check the path, unless it is new`);
  for (const line of await Promise.all([...current, ...elsewhere].map(describe))) reporter.note(line);
  for (const image of unknown)
    reporter.note(
      `warning: no path of this cluster is serving ${image}: confirm its content with the person who deploys it`,
    );
  return okResult(true);
}

/** Unrelated hashes almost never agree in eight digits, and a typing error rarely affects both ends of an ID. */
function looksMistyped(typed: string, live: string): boolean {
  return shortId(typed) === shortId(live) || typed.endsWith(live.slice(-SUFFIX_DIGITS));
}
