/**
 * Builds the checkers' view of a server from its current configuration. The view remembers earlier keys, because
 * uploads accepted under them may still be in flight.
 */
import { firstNameOf } from "../disk/calls.ts";
import type { Host } from "../world/host-types.ts";
import type { Site } from "../oracle/oracle.ts";
import type { NodeSpec } from "./participants.ts";

/** @param before  the previous view of this server, or undefined when the server is created */
export function siteOf(spec: NodeSpec, { disk, clock }: Host, before: Site | undefined): Site | null {
  const { name, append, levels, isServing, clean } = spec;
  const [directory] = spec.directories;
  if (directory === undefined) return null;
  const now = spec.keys.map(({ key }) => key);
  const rulesOf = (key: string): NodeSpec["keys"] => spec.keys.filter((each) => each.key === key);
  const site: Site = {
    host: name,
    disk,
    key: directory.key,
    root: firstNameOf(directory.root),
    append,
    levels: isServing ? levels : 0,
    keys: [...new Set([...(before?.keys ?? []), ...now])],
    lasting: (before?.lasting ?? now).filter((key) => rulesOf(key).some(({ until }) => until === null)),
    takes: (key, timestamp) => rulesOf(key).some(({ until }) => until === null || timestamp <= until),
    isChanged: before !== undefined,
    clean: isServing ? clean : null,
    isLegacy: spec.isOld === true,
    isCaseInsensitive: spec.folds === true,
    hooks: spec.hooks ?? null,
    wall: () => clock.now().wall,
  };
  // The additional directories name no key group, so only master keys may write there.
  const masters: Pick<Site, "keys" | "lasting" | "takes"> = {
    keys: site.keys.filter((key) => key !== "second"),
    lasting: site.lasting.filter((key) => key !== "second"),
    takes: (key, timestamp) => key !== "second" && site.takes(key, timestamp),
  };
  const beside = (spec.beside ?? []).map(({ key, root }) => ({
    ...site,
    ...masters,
    key,
    root,
    levels,
    clean,
  }));
  return { ...site, otherDirectories: beside };
}
