/** Puts a path into one condition at a time, so that a table can make each clause of a rule decisive. */
import * as catalog from "../../../../../kernel/reconciliation/catalog.ts";
import { markDamaged } from "../../../../../kernel/server/maintenance/scrub/scrub-scheduler.ts";
import { B, C, PATH, serverAfter, versionOf } from "../replication/replication-rig.ts";

export { A, B, C, DONE, failureOf, PATH, versionOf } from "../replication/replication-rig.ts";
import { setTreeState } from "../../../../../kernel/reconciliation/catalog.ts";

const CONDITIONS = {
  idle: () => undefined,
  admitting: (node) => node.admission.queues.set(PATH, []),
  pending: (node) =>
    catalog.putPendingUpload(node.catalog, PATH, { ...versionOf(B, 8), stage: "s", mode: "replace" }),
  committing: (node) => catalog.setPathActivity(node.catalog, PATH, "committing"),
  replaced: (node) => catalog.putCommitted(node.catalog, PATH, versionOf(C, 8)),
  hidden: (node) => catalog.setHidden(node.catalog, PATH, true),
  missing: (node) => catalog.setMissing(node.catalog, PATH, true),
  damaged: (node) => markDamaged(node, PATH, { wrong: "differs" }),
  unidentified: (node) => setTreeState(node.catalog, PATH, "unidentified"),
  unmounted: (node) => node.presence.volumes.set("/srv/site", { inner: new Set(), unmounted: [""] }),
};

export function serverWith(commands: string, condition: keyof typeof CONDITIONS = "idle") {
  const server = serverAfter(...commands.split(/\n */));
  const enter = (name: keyof typeof CONDITIONS): void => {
    CONDITIONS[name](server.node);
    server.take();
  };
  enter(condition);
  return {
    ...server,
    enter,
    directory: server.node.config.directories[0],
    problem: (about: string): string | undefined => server.node.problems.list.get(about)?.what,
    /** Removes all effects, and returns the names of the log events and disk requests among them. */
    takeNames: (): string =>
      server
        .take()
        .flatMap((each) => each.mark ?? each.request?.kind ?? [])
        .join(" "),
    /** Removes all effects, and returns the last component of each disk request's path. */
    takePaths: (): string =>
      server
        .takeDiskRequests()
        .map(({ place }) => place.path.split("/").at(-1))
        .join(" "),
  };
}
