/** Renders an upload's outcome as the last line of every output format. */
import { holderCount } from "../../../../kernel/client/outcome/upload-record.ts";
import { isSameServer } from "../../../../kernel/client/outcome/server-identity.ts";
import { hookFailuresOf, rejectionsOf, REMOVED } from "../../../../kernel/client/outcome/failures.ts";
import { restorationFaultsOf } from "../../../../kernel/client/outcome/restoration.ts";
import { deriveOutcome, type Outcome } from "../../../../kernel/client/outcome/derive-outcome.ts";
import { releaseIdOf } from "../../../../kernel/core/model/release.ts";
import { pluralise } from "../../../plural.ts";
import { capitalise, compareNames, groupBy, joinWithAnd } from "../format.ts";
import { type ServerNames, serverNamesOf } from "../server-names.ts";
import { shortId } from "../text-formatting.ts";
import { serverCount, type UploadStatus } from "../upload-state.ts";
import { describeCause } from "./describe-cause.ts";
import { adviseOnRestoration, describeRestorationFaults } from "./describe-restoration.ts";

/** @param path the destination as it is displayed */
export function describeOutcome(
  upload: UploadStatus,
  path: string,
  outcome = deriveOutcome(upload),
  cause = describeCause(upload, outcome),
): string {
  const { state, live, serving, mayGoLive, retrying, arriving, containedIn } = outcome;
  const id = shortId(outcome.image);
  if (state === "skipped") return `Skipped ${id}: ${path} already has another version.`;
  if (state === "deployed")
    return `Deployed ${id} to ${path}${holderCount(upload) > 0 ? ` on ${coverageOf(upload)}` : ", and a later version has followed it"}.`;
  const names = serverNamesOf(upload);
  const where =
    serving.length === 0
      ? coverageOf(upload)
      : `${coverageOf(upload, serving.length)} (${names.list(serving)})`;
  const { isSignedAgain = false, why } = upload.finished ?? {};
  const hasWorked =
    isSignedAgain && why === "deadline" && upload.survey.length > 0 && serving.length === live.length;
  const isRemoved = rejectionsOf(upload).some(({ reason }) => REMOVED.includes(reason));
  // A server that serves the image and still finds no source for it has failed to repair its copy.
  const unrepaired = rejectionsOf(upload).filter(({ reason }) => reason === "cluster_abort_no_file_source");
  const isDamaged =
    holderCount(upload) === 0 &&
    unrepaired.some(({ server }) => serving.some((each) => isSameServer(each, server)));
  const headline = {
    partial: isDamaged
      ? `${id} was already live at ${path} on ${where}, but its damaged files could not be repaired`
      : `${id} was deployed to ${path} on ${where}, ${hasWorked ? "so the command took effect on every reachable server, but it is incomplete" : "but the deployment failed"}`,
    pending: `no server has confirmed ${id} for ${path}`,
    cancelled: upload.isUndone
      ? `${id} failed at ${path}, and was rolled back`
      : `the ${isRemoved ? "deployment" : "rollout"} of ${id} to ${path} was cancelled`,
    superseded:
      containedIn === null
        ? `${id} was superseded at ${path}`
        : `${id} is still live at ${path}${containedIn === outcome.image ? "" : ` as part of ${shortId(containedIn)}`}, but the deployment failed`,
    not_deployed: `${id} was not deployed to ${path}`,
  }[state];
  const sentences = [`${headline}: ${cause}.`];
  if (state === "partial" ? serving.length < live.length : upload.survey.length > 0)
    sentences.push(describeLiveVersions(upload, path, outcome, names));
  if (arriving !== null) sentences.push(`${shortId(arriving)} is being deployed.`);
  if (retrying.length > 0)
    sentences.push(`The servers keep trying, so ${id} may still go live on ${names.list(retrying)}.`);
  else if (mayGoLive) sentences.push(`${id} may still go live.`);
  return [...sentences, ...(describeRestoration(upload, outcome) ?? [])].join(" ");
}

/** Returns the sentences about a restored version that a hook objects to, including the remedy, or null if none does. */
export function describeRestoration(upload: UploadStatus, outcome: Outcome): readonly string[] | null {
  const faults = restorationFaultsOf(upload);
  const [first] = faults;
  const isRejectedRollback =
    upload.finished?.isRollback === true &&
    upload.assetsOf === undefined &&
    hookFailuresOf(upload).some(({ event }) => event === "check");
  if (first === undefined && !isRejectedRollback) return null;
  const listed = upload.survey
    .flatMap(({ versions }) => versions ?? [])
    .find(({ image }) => image === first?.image);
  const id = shortId(listed === undefined ? (first?.image ?? outcome.image) : releaseIdOf(listed));
  const remedy = adviseOnRestoration(
    first === undefined ? ["check_rejected"] : faults.map(({ kind }) => kind),
    (command) => `\`ciruela ${command} --to ${id}\` with the same hosts or target`,
  );
  const names = serverNamesOf(upload);
  const cause =
    first === undefined
      ? "the `check` hook also runs for a restored version"
      : describeRestorationFaults(faults, id, (servers) => names.list(servers)) +
        (outcome.state === "partial" ? `, so ${shortId(outcome.image)} stays live there` : "");
  return [cause, remedy].map((each) => `${capitalise(each)}.`);
}

/** Formats a number of the path's servers, such as "2 of 3 servers". */
export function coverageOf(upload: UploadStatus, count = holderCount(upload)): string {
  return `${count} of ${pluralise(Math.max(count, serverCount(upload)), "server")}`;
}

function describeLiveVersions(
  upload: UploadStatus,
  path: string,
  { live, state, fallback, serving, image: own }: Outcome,
  names: ServerNames,
): string {
  if (upload.survey.every(({ isConfigured }) => isConfigured === false))
    return `No server is configured for ${path}.`;
  if (live.length === 0) return `Run \`ciruela status\` to see which version ${path} is serving.`;
  const groups = [...groupBy(live, ({ image }) => image)];
  const images = groups.flatMap(([image]) => image ?? []);
  const isIncomplete = live.every(
    ({ server, image }) =>
      image !== null || upload.survey.some((each) => each.missing && isSameServer(each, server)),
  );
  const isUnknown = upload.survey.some(({ rules }) => rules?.mayHaveFiles);
  const absent = isUnknown
    ? "unidentified files or nothing"
    : isIncomplete
      ? "a version with missing files"
      : "nothing";
  if (groups.length > 1) {
    const parts = groups
      .map(([image, holders]) => ({ image, holders: names.list(holders.map(({ server }) => server)) }))
      .toSorted((a, b) => compareNames(a.holders, b.holders))
      .map(({ image, holders }) => `${image === null ? absent : shortId(image, images)} on ${holders}`);
    return `${path} is serving ${parts.length === 2 ? parts.join(", and ") : joinWithAnd(parts)}.`;
  }
  const scope = live.length >= serverCount(upload) ? "" : ` on ${coverageOf(upload, live.length)}`;
  const [image] = images;
  if (image === undefined)
    return `${path} ${isIncomplete || isUnknown ? `is serving ${absent}` : "has no live version"}${scope}.`;
  // The servers may not have noticed the damage yet. A rollback relies on a kept copy instead of the live one.
  const hasNoSource = rejectionsOf(upload).some(({ reason }) => reason === "cluster_abort_no_file_source");
  if (hasNoSource && upload.finished?.isSignedAgain !== true)
    return `${path} is at ${shortId(image, [own])}${scope}, whose files may be damaged or missing.`;
  if (restorationFaultsOf(upload).some(({ kind }) => kind !== "check_rejected"))
    return `${path} has the files of ${shortId(image, [own])}${scope}.`;
  if (upload.isUndone) return `${path} is serving ${shortId(image, [own])} again${scope}.`;
  const isUnchanged = state !== "superseded" && image === (fallback ?? image) && serving.length === 0;
  return `${path} is ${isUnchanged ? "still " : ""}serving ${shortId(image, [own])}${scope}.`;
}
