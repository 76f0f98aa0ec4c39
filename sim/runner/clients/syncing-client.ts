/** Implements the `sync` verb: one command that uploads a tiny image to each of many paths. */
import { runTask } from "../../../kernel/client/update/routine.ts";
import type { UploadJob } from "../../../kernel/client/upload/uploader.ts";
import type { VPath } from "../../../kernel/core/model/ids.ts";
import type { VerbOf } from "../../scenarios/script/script.ts";
import { contentOf } from "../../world/disk/content/generated-trees.ts";
import { MILLISECOND } from "../../world/hosts/timeline.ts";
import type { SimulatedCluster } from "../cluster/cluster-state.ts";
import { startUpdateClient } from "./changing-clients.ts";
import { type CommandClient, commandProcess } from "./deploy-process.ts";

const FILE_BYTES_MAX = 100;

export function startSync(cluster: SimulatedCluster, verb: VerbOf<"sync">, secret: Uint8Array): void {
  const command: CommandClient = {
    key: "known",
    confirm: null,
    *routineOf(tools) {
      const jobs = Array.from(
        { length: verb.paths },
        (_, at): UploadJob => ({
          source: tools.write(contentOf(verb.content + at, 1, FILE_BYTES_MAX)),
          path: `${verb.path}${at}` as VPath,
          mode: "replace",
          oldImage: null,
        }),
      );
      const clusters = verb.to.map((name) => ({ name, entryPoints: [name] }));
      const { succeeded } = yield* runTask("uploads", {
        jobs,
        clusters,
        deadlineMs: verb.deadline / MILLISECOND,
      });
      return succeeded ? "made" : "unknown";
    },
  };
  startUpdateClient(cluster, { ...verb, skew: 0 }, secret, (client) => {
    // Nothing is retained, so the invariants need only the client's hosts.
    const unchecked = { build: new Map(), periodMs: null, drops: true, responding: [], warnings: [] };
    const deployment = {
      ...unchecked,
      client,
      path: verb.path,
      to: verb.to,
      startedAt: cluster.model.env.now(),
    };
    cluster.monitor.record({ kind: "deployment_updated", deployment });
    return (run) => commandProcess(cluster, run, command);
  });
}
