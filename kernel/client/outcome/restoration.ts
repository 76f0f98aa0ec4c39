/** Identifies the version that was restored after a failed upload, so that its outcome can report that version's hooks. */
import { rollbackTimestampOf } from "../../reconciliation/version-role.ts";
import type { VersionRank } from "../../reconciliation/version.ts";
import { findRestorationFaults, type RestorationFault } from "../survey/restoration-faults.ts";
import type { UploadRecord } from "./upload-record.ts";

export type { RestorationFault };

/** Returns the faults in the survey that follows a failed upload. Empty if nothing has cancelled the upload. */
export function restorationFaultsOf({
  image,
  finished,
  survey,
  restored,
}: UploadRecord): readonly RestorationFault[] {
  if (finished?.offer === undefined) return [];
  const failed = { image, timestamp: finished.offer.timestamp };
  const signatures = survey.flatMap(({ versions, refused }): readonly VersionRank[] => [
    ...(versions ?? []),
    ...(refused ? [refused] : []),
  ]);
  const target =
    restored ??
    signatures.find(({ timestamp }) => timestamp === rollbackTimestampOf(failed))?.image ??
    finished.offer.canary?.retreat?.image;
  return target === undefined || target === image ? [] : findRestorationFaults(survey, failed, target);
}
