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
import type { HistoryVersion } from "../../../kernel/client/deployment/history.ts";
import type { DeploymentOptions } from "../../../kernel/client/deployment/request.ts";
import { imageIdOf } from "../../../kernel/client/deployment/retain/retain-plan.ts";
import { previewBuild, runDeployment } from "../../../kernel/client/deployment/run.ts";
import { UPLOADER_DEFAULTS } from "../../../kernel/client/upload/uploader.ts";
import { assert } from "../../../kernel/core/base/assert.ts";
import type { RootName } from "../../../kernel/storage/io/syscall-types.ts";
import type { SigningKey } from "../../crypto/ssh-keys/private-keys.ts";
import type { PromotionSource } from "../deployment/command.ts";
import { describeRefusal } from "../deployment/refusals.ts";
import { DeploymentSession } from "../deployment/session.ts";
import type { ReadSettings } from "../settings.ts";
import { describeVersion, labelOf } from "../report/version-label.ts";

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
    const history = await fetchVersionHistory({ ...from, path: at }, NO_TRUST, reporter);
    const version = history.ok ? history.value.versions.find((each) => each.image === image) : undefined;
    const details = version && [
      printable(formatSignedBy(version)),
      labelOf(version)?.isChanged ? describeVersion(version) : formatAnnotations(version.annotations),
    ];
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

/**
 * Repeats the plan of a promotion, and returns the ID of its source if it produces the images. Otherwise it fails with the
 * cause. The person who needs the approval has chosen the source, so an untrusted signer gets the usual warning.
 */
export async function verifyPromotion(
  settings: ReadSettings & Pick<DeploymentOptions, "retention"> & { readonly path: VPath },
  origin: PromotionSource,
  images: readonly ImageId[],
  keys: readonly SigningKey[],
  reporter: Reporter,
): Promise<Result<ImageId, string>> {
  const { path, entryPoints } = settings;
  const cluster = { name: entryPoints.join(" "), entryPoints };
  const upload = { source: "" as RootName, path, mode: "replace", oldImage: null } as const;
  const rules = { ...UPLOADER_DEFAULTS, clusters: [cluster], confirm: null, diskThreads: 0 };
  // These follow the settings, whose own `dryRun` and `record` are those of the approval.
  const preview = { intent: "promote", origin, dryRun: true, record: {} } as const;
  const session = new DeploymentSession({ ...rules, ...settings, ...upload, ...preview }, keys, reporter);
  let source = null as HistoryVersion | null;
  const planned = await session.run((request, host) =>
    runDeployment(request, {
      ...host,
      *inheritRecord(version) {
        // The history's own annotations are only the server's claim.
        const signed = yield* host.inheritRecord(version);
        if (signed.ok) source = { ...version, annotations: signed.value };
        return signed;
      },
    }),
  );
  if (planned.kind === "refused")
    return describeRefusal(await session.contextOf(planned.place), planned.refusal);
  assert(planned.kind === "build_planned" && source !== null, "a dry run of a promotion finds its build");
  const { interim, next } = await session.run((request, host) =>
    previewBuild(request, host, { path, cluster, upload }, planned.build),
  );
  const build = `${shortId(source.image)} from ${printable(origin.label)}`;
  // A promotion with `--append` deploys the build as it is, even to a target with `retain`.
  const plans = [[interim ?? next, next], [next], [planned.build]];
  if (!plans.some((trees) => trees.map(imageIdOf).toSorted().join() === images.toSorted().join()))
    return errorResult("mismatch", `promoting ${build} would now produce other images`);
  const { promoted_from: _, ...meta } = source.annotations?.meta ?? {};
  const details = [
    build,
    printable(formatSignedBy(source)),
    formatAnnotations({ ...source.annotations, meta }),
  ];
  reporter.note(`The build is ${details.filter(Boolean).join(", ")}`);
  if (source.release !== undefined)
    reporter.note(`In a terminal, \`ciruela history\` lists it as ${shortId(source.release.id)}.`);
  reporter.note(
    `Verified: the approval covers only that build and files that ${printable(path)} already serves.`,
  );
  return okResult(source.image);
}

/** Unrelated hashes almost never agree in eight digits, and a typing error rarely affects both ends of an ID. */
function looksMistyped(typed: string, live: string): boolean {
  return shortId(typed) === shortId(live) || typed.endsWith(live.slice(-SUFFIX_DIGITS));
}
