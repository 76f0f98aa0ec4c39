/**
 * Checks that a server reports corrupt data from a source, or a disk failure, only if such a fault was injected.
 *
 * A false report sends the operator looking for a broken machine, and makes the server back off from a healthy source
 * or image.
 */
import type { TraceFields } from "../../../../kernel/boundary/log-events.ts";
import { OLDER_INDEX_UNREADABLE } from "../../../../kernel/storage/database/index-delta.ts";
import { hasOnlyUtf8Names } from "../../../world/disk/content/generated-trees.ts";
import type { Checker } from "../checker.ts";
import type { UploadLedger } from "../upload-ledger.ts";
import { Violation } from "../../violation.ts";
import { locationKey } from "../../tables.ts";

const CORRUPTION_EVENTS = ["block_refused", "index_refused"];

/**
 * Checks that servers protect legacy peers from non-UTF-8 file names, which crash 0.6.12. A server must not pass such
 * an image to a legacy peer, or commit one while it lists such a peer. Images that a client uploads directly to the
 * legacy server are exempt.
 *
 * @param hasLegacyPeer  returns true if the server's peer list has always included a 0.6.12 server
 */
export function createLegacyPeerChecker(
  ledger: UploadLedger,
  hasLegacyPeer: (host: string) => boolean,
): Checker<"onTraceEvent"> {
  const uploadedDirectly = new Set<string>();
  return {
    onTraceEvent({ host, server: { isLegacy }, mark, fields, path, image }) {
      const location = locationKey(host, path);
      // Even if the server rejects the upload, it has already requested the index from the client.
      if (mark === "upload_accepted" || mark === "upload_refused") uploadedDirectly.add(location);
      const content = mark === "download_done" && hasLegacyPeer(host) ? ledger.contentOf(path, image) : null;
      if (content !== null && !hasOnlyUtf8Names(content))
        throw new Violation("old_server_ended", `${host} accepted ${path} although a peer runs 0.6.12`);
      const isCrash = isLegacy && mark === "download_resting" && fields["code"] === "index_not_text";
      if (isCrash && !uploadedDirectly.has(location))
        throw new Violation(
          "old_server_ended",
          `${host} runs 0.6.12, but received ${String(fields["detail"])}`,
        );
    },
  };
}

export type InjectedFaults = {
  /** True if a file or message was corrupted, or some server is Byzantine. */
  readonly hasCorruption: boolean;
  /** True if a call to this server's disk has failed, or the disk has lost data. */
  readonly hasDiskFault: boolean;
};

/** Fails if a trace event reports corrupt data or a disk failure although no such fault was injected. */
export function checkAccusation(
  host: string,
  mark: string,
  fields: TraceFields,
  { hasCorruption, hasDiskFault }: InjectedFaults,
): void {
  if (mark === "disk_failed" && !hasCorruption && !hasDiskFault) {
    const [what, code, detail] = [fields["what"], fields["code"], fields["detail"]].map(String);
    throw new Violation(
      "falsely_blamed",
      `${host} reported a disk failure in ${what} that was not injected: ${code} ${detail}`,
    );
  }
  // An index delta can fail without any fault, because the older index that it is based on may have been deleted.
  const isBadDelta =
    mark === "difference_refused" && !hasDiskFault && fields["detail"] !== OLDER_INDEX_UNREADABLE;
  if (hasCorruption || !(isBadDelta || CORRUPTION_EVENTS.includes(mark))) return;
  const [holder, path] = [String(fields["holder"]), String(fields["path"])];
  throw new Violation(
    "falsely_blamed",
    `${host} reported ${mark} against ${holder} for ${path}, but all the data was correct`,
  );
}
