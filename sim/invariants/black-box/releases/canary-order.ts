/** Checks that no server commits a canary release before all servers in the earlier canary steps have it. */
import type { Checker } from "../checker.ts";
import type { UploadLedger } from "../upload-ledger.ts";
import type { PublishedTreeChecker } from "../storage/published-trees.ts";
import { Violation } from "../../violation.ts";

export type CanaryOrderChecker = Checker<"onTraceEvent"> & {
  /** Registers the canary plan of an upload. `steps` lists the server names of each step. */
  expect(upload: number, steps: readonly (readonly string[])[], isFirst: boolean): void;
  /**
   * Returns true if the server learnt that the canary release of a path's first version failed, and so leaves the path
   * empty.
   */
  hasAbandoned(host: string, path: string, image: string): boolean;
  hasAnyAbandoned(): boolean;
};

export function createCanaryOrderChecker(
  ledger: UploadLedger,
  trees: Pick<PublishedTreeChecker, "shownAt">,
): CanaryOrderChecker {
  const plans = new Map<number, readonly (readonly string[])[]>();
  const committed = new Set<string>();
  const firstVersions = new Set<number>();
  const abandoned = new Set<string>();

  function has(host: string, path: string, image: string): boolean {
    return (
      committed.has(`${host} ${path} ${image}`) ||
      ledger.imagesOf(trees.shownAt(host, path).ids).includes(image)
    );
  }

  /** Returns true if upload `id` was accepted after upload `before`, and both have the same signature timestamp. */
  function isExtraSignature(id: number, before: number): boolean {
    const order = [...ledger.accepted.keys()];
    const isLater = order.includes(before) && order.indexOf(before) < order.indexOf(id);
    return isLater && ledger.signed.get(id)?.timestamp === ledger.signed.get(before)?.timestamp;
  }

  return {
    expect(upload, steps, isFirst) {
      plans.set(upload, steps);
      if (isFirst) firstVersions.add(upload);
    },
    hasAbandoned: (host, path, image) => abandoned.has(`${host} ${path} ${image}`),
    hasAnyAbandoned: () => abandoned.size > 0,
    onTraceEvent({ host, mark, path, image }) {
      if (mark === "canary_failed" && ledger.uploadsOf(path, image).every(({ id }) => firstVersions.has(id)))
        abandoned.add(`${host} ${path} ${image}`);
      if (mark !== "download_done") return;
      committed.add(`${host} ${path} ${image}`);
      const uploads = ledger.uploadsOf(path, image);
      // If the image was also uploaded without a canary plan, any server may commit it, unless that upload only added a
      // signature with the same timestamp.
      const planned = uploads.find(({ id }) => plans.has(id));
      const isUnrestricted = (id: number): boolean =>
        !plans.has(id) && ledger.accepted.has(id) && !isExtraSignature(id, planned?.id ?? id);
      if (uploads.some(({ id }) => isUnrestricted(id))) return;
      for (const { id } of uploads) {
        const steps = plans.get(id) ?? [];
        const ownStep = steps.findIndex((hosts) => hosts.includes(host));
        for (const other of (ownStep < 0 ? steps : steps.slice(0, ownStep)).flat())
          if (!has(other, path, image))
            throw new Violation(
              "taken_early",
              `${host} serves #${id} at ${path} before the canary ${other} has tested it`,
            );
      }
    },
  };
}
