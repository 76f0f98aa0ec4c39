/** What clients are told of their uploads, and what they make of it. */
import type { Report } from "../../kernel/report.ts";
import { isLess, type Ledger, printIds, type Signed } from "./ledger.ts";
import type { Site, Trees } from "./trees.ts";
import { Violation } from "./violation.ts";

export type Clients = {
  /** `siteOf`: undefined for a server whose reports do not count. */
  reported(
    upload: number,
    report: Report,
    siteOf: (host: string) => Site | undefined,
    /** So many servers of these have to hold it, where it ends well. */
    wanted: { readonly hosts: readonly string[]; readonly count: number },
  ): void;
  /** The program has ended; `ok`: its status says that all was received. */
  ended(upload: number, ok: boolean): void;
  /** Nothing has gone wrong: each client that brought a winner has learnt that all servers have it. */
  calmEnds(servers: readonly string[]): void;
};

export function createClients(
  ledger: Ledger,
  trees: Trees,
  hasRemoved: (host: string, path: string, version: Signed) => boolean,
): Clients {
  const ends = new Map<number, { readonly ok: boolean; readonly servers: readonly string[] }>();

  /** A server has what its client was told, or something greater; what a fault took from it since is no lie. */
  function holds({ host, append, isChanged }: Site, path: string, upload: number): boolean {
    const { ids, spoilt } = trees.shownAt(host, path);
    const [wanted, present] = [ledger.signed.get(upload), ledger.versionOf(ids)];
    const has = ids.some((id) => id === upload || ledger.signed.get(id)?.image === wanted?.image);
    if (has || spoilt || trees.hasLost(host, path)) return true;
    if (wanted !== undefined && hasRemoved(host, path, wanted)) return true;
    if (ledger.hasReportedBefore(host, upload)) return true;
    return (!append || isChanged) && wanted !== undefined && present !== null && !isLess(present, wanted);
  }

  return {
    reported(id, report, siteOf, { hosts, count }) {
      const path = ledger.uploads.get(id)?.path;
      if (path === undefined || report.type !== "finished") return;
      ends.set(id, { ok: report.ok, servers: report.servers });
      if (!report.ok) return;
      if (report.servers.length === 0)
        throw new Violation("false_success", `#${id} to ${path} succeeded, but no server has it`);
      for (const host of report.servers) {
        const site = siteOf(host);
        if (site === undefined || holds(site, path, id)) continue;
        const has = printIds(trees.shownAt(host, path).ids);
        throw new Violation("false_success", `#${id} was confirmed for ${host}, which has ${has} at ${path}`);
      }
      const holding = hosts.filter((host) => {
        const site = siteOf(host);
        return site === undefined || holds(site, path, id);
      });
      if (holding.length < count)
        throw new Violation(
          "false_success",
          `#${id} succeeded, but only ${holding.length} of ${count} servers have it`,
        );
    },
    ended(id, ok) {
      if ((ends.get(id)?.ok ?? false) === ok) return;
      throw new Violation(
        "wrong_status",
        `the exit status for #${id} wrongly indicates ${ok ? "success" : "failure"}`,
      );
    },
    calmEnds(servers) {
      for (const id of ledger.uploads.keys()) {
        if (!ledger.isWinner(id)) continue;
        const end = ends.get(id);
        const unknown = servers.find((host) => end?.servers.includes(host) !== true);
        if (end?.ok === true && unknown === undefined) continue;
        const what =
          end === undefined
            ? "did not exit"
            : end.ok
              ? `exited without a confirmation from ${unknown}`
              : "reported a failure";
        throw new Violation("client_forgotten", `#${id} is the winning version, but its client ${what}`);
      }
    },
  };
}
