/** A version that some servers try first is on no other server before these have it. */
import type { Judge } from "./judge.ts";
import type { Ledger } from "./ledger.ts";
import type { Trees } from "./trees.ts";
import { Violation } from "./violation.ts";

export type Canaries = Judge<"said"> & {
  /** `steps`: servers by name, of an upload. */
  expect(upload: number, steps: readonly (readonly string[])[]): void;
};

export function createCanaries(ledger: Ledger, trees: Pick<Trees, "shownAt">): Canaries {
  const plans = new Map<number, readonly (readonly string[])[]>();
  const had = new Set<string>();

  function has(host: string, path: string, image: string): boolean {
    const { ids } = trees.shownAt(host, path);
    return had.has(`${host} ${path} ${image}`) || ids.some((id) => ledger.signed.get(id)?.image === image);
  }

  /** A server has taken an upload when another one of the same image and moment was there. */
  function isOfSameMoment(id: number, before: number): boolean {
    const order = [...ledger.accepted.keys()];
    const isLater = order.includes(before) && order.indexOf(before) < order.indexOf(id);
    return isLater && ledger.signed.get(id)?.timestamp === ledger.signed.get(before)?.timestamp;
  }

  return {
    expect: (upload, steps) => void plans.set(upload, steps),
    said({ host, mark, path, image }) {
      if (mark !== "download_done") return;
      had.add(`${host} ${path} ${image}`);
      const uploads = ledger.uploadsOf(path, image);
      // Uploaded without a plan as well, it is for all; but not by a further signature of the same moment.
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
              `${host} has #${id} at ${path}, and ${other} has not tried it`,
            );
      }
    },
  };
}
