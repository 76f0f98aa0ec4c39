/**
 * What a server says of others and of its disk: that a source has sent false bytes, or that a call has failed. An operator then
 * looks for a broken machine, and the server leaves that source or that image alone for a while, so it must be true.
 */
import type { TraceFields } from "../../kernel/log-events.ts";
import { OLDER_GONE } from "../../kernel/storage/index-difference.ts";
import { hasTextNames } from "../disk/content.ts";
import type { Judge } from "./judge.ts";
import type { Ledger } from "./ledger.ts";
import { Violation } from "./violation.ts";

const ACCUSING = ["block_refused", "index_refused"];

/**
 * A server of 0.6.12 ends at an image with a name that is not UTF-8, so other servers never lead it to one, and take none beside
 * it. What a client brings to it is the client's doing.
 *
 * @param isBesideOld  whether a server has always listed one of 0.6.12
 */
export function createGuests(ledger: Ledger, isBesideOld: (host: string) => boolean): Judge<"said"> {
  const brought = new Set<string>();
  return {
    said({ host, site: { isOld }, mark, fields }) {
      const path = `${host} ${String(fields["path"])}`;
      // Also if it refuses the upload, it has asked the client for the index by then.
      if (mark === "upload_accepted" || mark === "upload_refused") brought.add(path);
      if (mark === "download_done" && isBesideOld(host)) {
        const uploads = ledger.uploadsOf(String(fields["path"]), String(fields["image"]));
        if (uploads.some(({ content }) => !hasTextNames(content)))
          throw new Violation(
            "old_server_ended",
            `${host} accepted ${String(fields["path"])} although a peer runs 0.6.12`,
          );
      }
      if (isOld && mark === "download_resting" && fields["code"] === "index_not_text" && !brought.has(path))
        throw new Violation(
          "old_server_ended",
          `${host} runs 0.6.12, but received ${String(fields["detail"])}`,
        );
    },
  };
}

export type Faults = {
  /** Some copy was damaged, some message changed, or some server lies. */
  readonly ofBytes: boolean;
  /** A call of this server's disk has failed, or its disk has lost something. */
  readonly ofDisk: boolean;
};

export function judgeBlame(
  host: string,
  mark: string,
  fields: TraceFields,
  { ofBytes, ofDisk }: Faults,
): void {
  if (mark === "disk_failed" && !ofBytes && !ofDisk) {
    const [what, code, detail] = [fields["what"], fields["code"], fields["detail"]].map(String);
    throw new Violation(
      "falsely_blamed",
      `${host} reported a disk failure in ${what} that was not injected: ${code} ${detail}`,
    );
  }
  // The older index may have been deleted meanwhile.
  const isUnfit = mark === "difference_refused" && !ofDisk && fields["detail"] !== OLDER_GONE;
  if (ofBytes || !(isUnfit || ACCUSING.includes(mark))) return;
  const [holder, path] = [String(fields["holder"]), String(fields["path"])];
  throw new Violation(
    "falsely_blamed",
    `${host} reported ${mark} against ${holder} for ${path}, but all the data was correct`,
  );
}
