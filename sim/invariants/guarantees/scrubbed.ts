/**
 * Scrubbed: a server reports a deleted path within a minute and a damaged one by its next scrub, and does not confirm a
 * copy that it knows to be damaged. `convergent.ts` then requires the repair.
 */
import { imageOf, type Version } from "../../model/facts.ts";
import { serves } from "../../model/configuration.ts";
import type { CheckedRun, Invariant } from "../invariant.ts";
import { Violation } from "../violation.ts";
import { problemsOf, subtreeAt } from "../../runner/observation/inspect-server.ts";
import type { Host } from "../../world/hosts/host-types.ts";

/** Scrubs that are further apart than this, such as the weekly default, do not fall within a run. */
const SCRUB_INTERVAL_MAX_MS = 200_000;
/** The size that each entry adds to an image when a server decides whether to read all of it. */
const ENTRY_BYTES = 4_096;

export function scrubbed({ model, world, limits }: CheckedRun): Invariant {
  const isScrubDue = limits.scrubAfterMs + limits.scrubEveryMs <= SCRUB_INTERVAL_MAX_MS;
  /** Edits of a stage whose timestamps the server's own writes have replaced, and that have gone live. They are like bit rot. */
  const maskedEdits = new WeakSet<object>();

  function isUnnoticed(host: string, path: string): boolean {
    const { tree, version, isDamageKnown, download } = model.replica(host, path);
    if (isDamageKnown || download !== null || (tree.kind === "image" && version !== null && !tree.isDamaged))
      return false;
    if (model.env.records(host, path).committed === null || !serves(model.config(host), path)) return false;
    // Without a mount table, a server cannot tell a deleted base directory from an unmounted one, and reports both.
    const isReported = problemsOf(world.host(host)).some(
      ({ about, fields }) => about === `removal of ${path}` && fields["error"] === "missing",
    );
    return !isReported && (isScrubDue || tree.kind !== "image");
  }

  function mayBeDamaged(host: string, path: string): boolean {
    const wasDeleted = model.replica(host, path).history.some(({ tree }) => tree.kind !== "image");
    return (
      wasDeleted ||
      model.host(host).damage.size > 0 ||
      model.isImpaired(host, "disk_error", "disk_replaced", "index_damaged")
    );
  }

  /** A new image replaces files that were edited before it arrived. A small one is read whole, and so replaces bit rot too. */
  function checkInheritedDamage(host: string, path: string, { image }: Version): void {
    const since = model.replica(host, path).admitted.find((each) => each.image === image)?.at ?? 0;
    const entries = [...(subtreeAt(world.host(host) as Host, path)?.entries.values() ?? [])];
    const files = entries.filter((each) => each.kind === "file");
    const bytes = files.reduce((sum, { content }) => sum + content.size, ENTRY_BYTES * (entries.length + 1));
    const damage = files.flatMap(({ inode }) => model.host(host).damage.get(inode) ?? []);
    const isCached = bytes >= limits.verifiedCacheBytesMin;
    for (const fault of damage) if (fault.isEdit && fault.at >= since) maskedEdits.add(fault);
    if (
      !model.excuse(
        "unchanged_file_unread",
        damage.some((fault) => fault.at >= since || (isCached && (!fault.isEdit || maskedEdits.has(fault)))),
      ) &&
      !model.excuse("spare_unread", !isCached && entries.length + 1 >= limits.spareEntriesMin)
    )
      throw new Violation(
        "damage_unfound",
        `${host} has built the new version of ${path} from a damaged file`,
      );
  }

  return {
    onFact(fact) {
      if (
        fact.kind === "tree_changed" &&
        fact.by === "server" &&
        fact.tree.kind === "image" &&
        fact.tree.isDamaged &&
        fact.version !== null
      )
        checkInheritedDamage(fact.host, fact.path, fact.version);
      if (fact.kind === "damage_reported" && !mayBeDamaged(fact.host, fact.path))
        throw new Violation(
          "falsely_blamed",
          `${fact.host} reports damage in ${fact.path}, which no fault has touched`,
        );
      if (fact.kind !== "receipt_sent") return;
      const { tree, isDamageKnown } = model.replica(fact.host, fact.path);
      if (isDamageKnown && imageOf(tree) === fact.image && tree.kind === "image" && tree.isDamaged)
        throw new Violation(
          "damage_unfound",
          `${fact.host} confirmed ${fact.path}, although it has found damage in that copy`,
        );
    },
    findPending(healthy) {
      for (const { name } of healthy)
        for (const path of model.signatures.keys())
          if (isUnnoticed(name, path))
            return ["damage_unfound", `${name} has not noticed that ${path} is damaged or deleted`];
      return null;
    },
  };
}
