/**
 * Builds the checkers' view of a server from its current configuration. The view remembers earlier keys, because
 * uploads accepted under them may still be in flight.
 */
import { originalRootName } from "../../world/disk/calls/file-system-calls.ts";
import type { Host } from "../../world/hosts/host-types.ts";
import type { NodeSpec } from "../protocols/protocol-interface.ts";
import type { CheckedServer } from "../../invariants/black-box/storage/published-trees.ts";

/**
 * Describes a server's configuration for the checkers. `before` is the previous description, or undefined for a new
 * server.
 */
export function checkedServerOf(
  spec: NodeSpec,
  { disk, clock }: Host,
  before: CheckedServer | undefined,
): CheckedServer | null {
  const { name, append, levels, isServing, clean } = spec;
  const [directory] = spec.directories;
  if (directory === undefined) return null;
  const currentKeys = spec.keys.map(({ key }) => key);
  const rulesOf = (key: string): NodeSpec["keys"] => spec.keys.filter((each) => each.key === key);
  const server: CheckedServer = {
    host: name,
    disk,
    key: directory.key,
    root: originalRootName(directory.root),
    append,
    levels: isServing ? levels : 0,
    keys: [...new Set([...(before?.keys ?? []), ...currentKeys])],
    lasting: (before?.lasting ?? currentKeys).filter((key) =>
      rulesOf(key).some(({ until }) => until === null),
    ),
    takes: (key, timestamp) => rulesOf(key).some(({ until }) => until === null || timestamp <= until),
    isChanged: before !== undefined,
    clean: isServing ? clean : null,
    isLegacy: spec.isOld === true,
    isCaseInsensitive: spec.folds === true,
    hooks: spec.hooks ?? null,
    wall: () => clock.now().wall,
  };
  // The server's additional configured directories have no upload keys, so only master keys may sign for them.
  const masters: Pick<CheckedServer, "keys" | "lasting" | "takes"> = {
    keys: server.keys.filter((key) => key !== "second"),
    lasting: server.lasting.filter((key) => key !== "second"),
    takes: (key, timestamp) => key !== "second" && server.takes(key, timestamp),
  };
  const otherDirectories = (spec.beside ?? []).map(({ key, root }) => ({
    ...server,
    ...masters,
    key,
    root,
    levels,
    clean,
  }));
  return { ...server, otherDirectories };
}
