/** Checks that no server commits a canary release before all servers in the earlier canary steps have it. */
import type { Judge } from "./judge.ts";
import type { Ledger } from "./ledger.ts";
import type { Trees } from "./trees.ts";
import { Violation } from "./violation.ts";

export type Canaries = Judge<"said"> & {
  /** Registers the canary plan of an upload. `steps` lists the server names of each step. */
  expect(upload: number, steps: readonly (readonly string[])[], isFirst: boolean): void;
  /**
   * Returns true if the server learnt that the canary release of a path's first version failed, and so leaves the path
   * empty.
   */
  hasAbandoned(host: string, path: string, image: string): boolean;
  hasAnyAbandoned(): boolean;
};

export function createCanaries(ledger: Ledger, trees: Pick<Trees, "shownAt">): Canaries {
  const plans = new Map<number, readonly (readonly string[])[]>();
  const had = new Set<string>();
  const firsts = new Set<number>();
  const left = new Set<string>();

  function has(host: string, path: string, image: string): boolean {
    const { ids } = trees.shownAt(host, path);
    return had.has(`${host} ${path} ${image}`) || ids.some((id) => ledger.signed.get(id)?.image === image);
  }

  /** Returns true if upload `id` was accepted after upload `before`, and both have the same signature timestamp. */
  function isOfSameMoment(id: number, before: number): boolean {
    const order = [...ledger.accepted.keys()];
    const isLater = order.includes(before) && order.indexOf(before) < order.indexOf(id);
    return isLater && ledger.signed.get(id)?.timestamp === ledger.signed.get(before)?.timestamp;
  }

  return {
    expect(upload, steps, isFirst) {
      plans.set(upload, steps);
      if (isFirst) firsts.add(upload);
    },
    hasAbandoned: (host, path, image) => left.has(`${host} ${path} ${image}`),
    hasAnyAbandoned: () => left.size > 0,
    said({ host, mark, path, image }) {
      if (mark === "canary_failed" && ledger.uploadsOf(path, image).every(({ id }) => firsts.has(id)))
        left.add(`${host} ${path} ${image}`);
      if (mark !== "download_done") return;
      had.add(`${host} ${path} ${image}`);
      const uploads = ledger.uploadsOf(path, image);
      // If the image was also uploaded without a canary plan, any server may commit it. An extra signature with the
      // same timestamp does not count.
      const planned = uploads.find(({ id }) => plans.has(id));
      const isForAll = (id: number): boolean =>
        !plans.has(id) && ledger.accepted.has(id) && !isOfSameMoment(id, planned?.id ?? id);
      if (uploads.some(({ id }) => isForAll(id))) return;
      for (const { id } of uploads) {
        const steps = plans.get(id) ?? [];
        const own = steps.findIndex((hosts) => hosts.includes(host));
        for (const other of (own < 0 ? steps : steps.slice(0, own)).flat())
          if (!has(other, path, image))
            throw new Violation(
              "taken_early",
              `${host} serves #${id} at ${path} before the canary ${other} has tested it`,
            );
      }
    },
  };
}
