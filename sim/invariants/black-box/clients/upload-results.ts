/** Checks that the result and exit status of each uploading client match the versions that the servers really hold. */
import type { UploaderReport } from "../../../../kernel/boundary/upload-events.ts";
import { isOlderVersion, type UploadLedger, formatUploadIds } from "../upload-ledger.ts";
import type { CheckedServer, PublishedTreeChecker } from "../storage/published-trees.ts";
import { Violation } from "../../violation.ts";
import type { AutoCleanChecker } from "../retention/auto-clean.ts";

export type UploadResultChecker = {
  /** Checks a client's upload report. `serverOf` returns undefined for a server whose receipts cannot be trusted. */
  reported(
    upload: number,
    report: UploaderReport,
    serverOf: (host: string) => CheckedServer | undefined,
    /** For the upload to succeed, at least `count` of these hosts must hold the image. */
    wanted: { readonly hosts: readonly string[]; readonly count: number },
  ): void;
  /** Checks the exit status of a client. `ok` is true if the status indicates success. */
  ended(upload: number, ok: boolean): void;
  /**
   * At the end of a run without faults, checks that the client that uploaded each path's newest version got a receipt
   * from every server.
   */
  checkFaultFreeEnd(servers: readonly string[]): void;
  /** Fails if one of these uploads, whose clients are still running well after convergence, is a winning version. */
  checkExited(waiting: readonly number[]): void;
};

export function createUploadResultChecker(
  ledger: UploadLedger,
  trees: PublishedTreeChecker,
  { hasRemoved }: AutoCleanChecker,
): UploadResultChecker {
  const results = new Map<number, { readonly ok: boolean; readonly servers: readonly string[] }>();

  /**
   * Returns true if the server has the upload or a newer version, or has lost it only through a fault or auto-clean.
   */
  function holds(server: CheckedServer | undefined, path: string, upload: number): boolean {
    if (server === undefined) return true;
    const { host, append, isChanged } = server;
    const { ids, isCorrupted } = trees.shownAt(host, path);
    const [wanted, present] = [ledger.signed.get(upload), ledger.versionOf(ids)];
    const has = ids.some((id) => id === upload || ledger.signed.get(id)?.image === wanted?.image);
    if (has || isCorrupted || trees.hasLost(host, path)) return true;
    if (wanted !== undefined && hasRemoved(host, path, wanted)) return true;
    if (ledger.hasReportedBefore(host, upload)) return true;
    return (
      (!append || isChanged) && wanted !== undefined && present !== null && !isOlderVersion(present, wanted)
    );
  }

  return {
    reported(id, report, serverOf, { hosts, count }) {
      const path = ledger.uploads.get(id)?.path;
      if (path === undefined || report.type !== "finished") return;
      results.set(id, { ok: report.ok, servers: report.servers });
      if (!report.ok) return;
      // The voters may decide a change that a later version replaces before any server has sent its receipt.
      const isDecided = report.outcome?.kind === "made" && trees.wasEverComplete(id);
      if (report.servers.length === 0 && !isDecided)
        throw new Violation("false_success", `#${id} to ${path} succeeded, but no server has it`);
      for (const host of report.servers) {
        if (holds(serverOf(host), path, id)) continue;
        const has = formatUploadIds(trees.shownAt(host, path).ids);
        throw new Violation("false_success", `#${id} was confirmed for ${host}, which has ${has} at ${path}`);
      }
      const { length } = hosts.filter((host) => holds(serverOf(host), path, id));
      if (length < count)
        throw new Violation(
          "false_success",
          `#${id} succeeded, but only ${length} of ${count} servers have it`,
        );
    },
    ended(id, ok) {
      if ((results.get(id)?.ok ?? false) === ok) return;
      throw new Violation(
        "wrong_status",
        `the exit status for #${id} wrongly indicates ${ok ? "success" : "failure"}`,
      );
    },
    checkExited(waiting) {
      const id = waiting.find((each) => ledger.isWinner(each));
      if (id === undefined) return;
      const detail = `every server has #${id} at ${ledger.uploads.get(id)?.path}, but its client is still waiting`;
      throw new Violation("client_forgotten", detail);
    },
    checkFaultFreeEnd(servers) {
      for (const id of ledger.uploads.keys()) {
        if (!ledger.isWinner(id)) continue;
        const result = results.get(id);
        const unknown = servers.find((host) => result?.servers.includes(host) !== true);
        if (result?.ok === true && unknown === undefined) continue;
        const outcome =
          result === undefined
            ? "did not exit"
            : result.ok
              ? `exited without a confirmation from ${unknown}`
              : "reported a failure";
        throw new Violation("client_forgotten", `#${id} is the winning version, but its client ${outcome}`);
      }
    },
  };
}
