/** Implements the `deploy` verb: runs a deployment with `retain`, and records what the client is given, signs and reports. */
import type { Place, DeploymentNotice } from "../../../kernel/client/deployment/outcome.ts";
import type { DeploymentContent, DeploymentOptions } from "../../../kernel/client/deployment/request.ts";
import { runDeployment } from "../../../kernel/client/deployment/run.ts";
import { surveyPath } from "../../../kernel/client/records/commands.ts";
import { mergeReleaseHistories } from "../../../kernel/client/survey/release-history.ts";
import type { UpdateRoutine } from "../../../kernel/client/update/routine.ts";
import type { VPath } from "../../../kernel/core/model/ids.ts";
import type { Deployment } from "../../model/facts.ts";
import { serversWithId } from "../../model/rollouts.ts";
import type { DeployVerb } from "../../scenarios/script/script.ts";
import { webBuildOf, ASSET_DIRECTORY } from "../../world/disk/content/web-builds.ts";
import { MILLISECOND } from "../../world/hosts/timeline.ts";
import type { SimulatedCluster } from "../cluster/cluster-state.ts";
import { signedContentOf, startUpdateClient } from "./changing-clients.ts";
import { commandProcess, type CommandClient, type CommandTools } from "./deploy-process.ts";
import { recordRollbackPlan, requestOptionsOf, withScriptedSteps } from "./deployment-host.ts";

/** The names under which the invariants know the warnings of a rollback. */
const WARNINGS: Readonly<Record<string, string>> = {
  restored_as_kept: "not_retained",
  current_unusable: "base_unusable",
};

export function startDeployment(cluster: SimulatedCluster, verb: DeployVerb, secret: Uint8Array): void {
  startUpdateClient(cluster, verb, secret, (name) => {
    const command = commandOf(cluster, name, verb);
    return (client) => commandProcess(cluster, client, command);
  });
}

function commandOf(cluster: SimulatedCluster, client: string, verb: DeployVerb): CommandClient {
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
  function warned(warning: string): void {
    if (warning === "awaiting_servers") coverage.countRareEvent("lagging_server_awaited");
    update({ warnings: [...deployment.warnings, warning] });
  }
  function notify(_: Place, notice: DeploymentNotice): void {
    if (notice.kind !== "releasing") return warned(WARNINGS[notice.kind] ?? notice.kind);
    update({ build: signedContentOf(model, client, path, notice.plan.target.image) });
    recordRollbackPlan(cluster, client, path, notice.plan, verb.back === 1);
  }
  const confirm = verb.confirm ?? null;
  return {
    key: "known",
    confirm,
    *routineOf(tools) {
      const content = yield* contentOf(verb, tools);
      if (content === null) return "refused";
      const options = {
        ...requestOptionsOf(verb.to, model.env.wall(client)),
        confirm,
        deadlineMs: verb.deadline / MILLISECOND,
      };
      const outcome = yield* runDeployment({ ...options, ...content }, { ...tools.host, notify });
      if (outcome.kind !== "uploaded") return outcome.kind === "refused" ? "refused" : "made";
      return outcome.succeeded ? "made" : outcome.isUnswitched === true ? "refused" : "unknown";
    },
    rewrite: (job) => withScriptedSteps(cluster, job, verb.canary),
    surveyed: (servers) =>
      update({
        responding: servers.flatMap(({ answered, isConfigured, machine }) => {
          const hosts = answered && isConfigured !== false ? serversWithId(model, machine ?? "") : [];
          return hosts.length === 1 ? hosts : []; // A cloned machine ID does not identify a single host.
        }),
      }),
    reported(report) {
      if (report.type === "unguarded") warned(report.isUnconditional ? "unconditional" : "unguarded");
    },
  };
}

/** Returns null if the history is too short for `back`, so that the user has no version to name. */
function* contentOf(
  verb: DeployVerb,
  tools: CommandTools,
): UpdateRoutine<(DeploymentContent & Partial<DeploymentOptions>) | null> {
  const [{ back }, path] = [verb, verb.path as VPath];
  if (back === undefined) {
    const policy = { patterns: [`${ASSET_DIRECTORY}/**`], periodMs: Math.floor(verb.period / MILLISECOND) };
    const uploads = [
      { source: tools.write(webBuildOf(verb.content)), path, mode: "replace", oldImage: null },
    ] as const;
    return {
      intent: "deploy",
      uploads,
      canary: verb.canary ? [] : null,
      retention: { policy, dropsRetained: verb.drops === true },
    };
  }
  if (back === 1) return { intent: "rollback", path, to: null };
  const servers = yield* surveyPath(verb.to);
  const { versions } = mergeReleaseHistories("kind" in servers ? [] : servers.responding);
  const named = versions.filter(({ isTakenBack, isUnverified }) => !isTakenBack && !isUnverified)[back];
  return named === undefined ? null : { intent: "rollback", path, to: named.image };
}
