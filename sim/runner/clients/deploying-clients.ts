/** Implements the `deploy` verb: runs a deployment with `retain`, and records what the client is given, signs and reports. */
import type { MachineId } from "../../../kernel/core/model/ids.ts";
import type { Deployment } from "../../model/facts.ts";
import { serversWithId } from "../../model/rollouts.ts";
import type { DeployVerb } from "../../scenarios/script/script.ts";
import { contentBytes } from "../../world/disk/content/generated-trees.ts";
import { webBuildOf } from "../../world/disk/content/web-builds.ts";
import { MILLISECOND } from "../../world/hosts/timeline.ts";
import type { SimulatedCluster } from "../cluster/cluster-state.ts";
import { recordFallback } from "../observation/upload-observer.ts";
import { signedContentOf, startUpdateClient } from "./changing-clients.ts";
import { type DeployObserver, deployProcess } from "./deploy-process.ts";

export function startDeployment(cluster: SimulatedCluster, verb: DeployVerb, secret: Uint8Array): void {
  startUpdateClient(cluster, verb, secret, (name) => {
    const observer = observerOf(cluster, name, verb);
    return (client) =>
      deployProcess(
        { ...client, settings: { ...client.settings, mustConfirm: verb.confirm !== undefined } },
        verb,
        observer,
      );
  });
}

function observerOf(cluster: SimulatedCluster, client: string, verb: DeployVerb): DeployObserver {
  const [{ model, monitor, coverage }, { path }] = [cluster, verb];
  const isRollback = verb.back !== undefined;
  let deployment: Deployment = {
    client,
    path,
    to: verb.to,
    startedAt: model.env.now(),
    build: isRollback ? new Map() : webBuildOf(verb.content),
    periodMs: isRollback ? null : Math.floor(verb.period / MILLISECOND),
    drops: verb.drops === true,
    responding: [],
    warnings: [],
  };
  function update(fields: Partial<Deployment>): void {
    deployment = { ...deployment, ...fields };
    monitor.record({ kind: "deployment_updated", deployment });
  }
  update({});
  const contentOf: DeployObserver["contentOf"] = (image) => signedContentOf(model, client, path, image);
  function warned(warning: string): void {
    if (warning === "awaiting_servers") coverage.countRareEvent("lagging_server_awaited");
    update({ warnings: [...deployment.warnings, warning] });
  }
  return {
    contentOf,
    warned,
    machineOf: (host) => (cluster.nodes.get(host)?.machine ?? "") as MachineId,
    wall: () => model.env.wall(client),
    surveyed: (servers) =>
      update({
        responding: servers.flatMap(({ answered, isConfigured, machine }) => {
          const hosts = answered && isConfigured !== false ? serversWithId(model, machine ?? "") : [];
          return hosts.length === 1 ? hosts : []; // A cloned machine ID does not identify a single host.
        }),
      }),
    plannedRollback(plan) {
      update({ build: contentOf(plan.target.image) });
      monitor.record({ kind: "rollback_planned", host: client, path, ...plan });
    },
    signed(version, planned, { oldImage, canary }, { isAutomatic }) {
      const content = planned ?? contentOf(version.image);
      if (model.contentOf(path, version.image) === null) cluster.bytes += contentBytes(content);
      if (isRollback && planned !== null) coverage.countRareEvent("rollback_redeployed");
      const signature = {
        ...version,
        path,
        client,
        content,
        isAutomatic,
        key: "known",
        mode: "replace",
        condition: oldImage,
        steps: canary?.steps ?? [],
        hasFiles: false,
        signedAt: model.env.now(),
      } as const;
      monitor.record({ kind: "signed", signature });
      recordFallback(cluster, signature, canary?.before ?? null);
    },
    reported(report) {
      if (report.type === "unguarded") warned(report.isUnconditional ? "unconditional" : "unguarded");
    },
    ended() {},
  };
}
