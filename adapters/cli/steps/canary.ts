/**
 * Plans `ciruela sync --canary`: assigns servers to rollout steps, and checks that all responding servers support
 * canary rollouts.
 */
import { releasesAt } from "../../../kernel/client/releases.ts";
import type { Surveyed } from "../../../kernel/client/survey.ts";
import type { UploadJob } from "../../../kernel/client/uploader.ts";
import { parseMachineId, type ImageId, type MachineId } from "../../../kernel/ids.ts";
import { type Result, accepted, refused } from "../../../kernel/result.ts";
import type { SigningKey } from "../../keys/private.ts";
import type { CanaryStep } from "../words/canary-steps.ts";
import type { ClusterOptions } from "../words/options.ts";
import { EXIT } from "../exit.ts";
import { nameOf } from "../output/sentences.ts";
import { nameOfServer, namesOf } from "../output/servers.ts";
import { createServerNames } from "../output/terminal/server-names.ts";
import { quoted } from "../output/text.ts";
import { adviceOnRefusal } from "../output/unreachable.ts";
import type { Voice } from "../output/voice.ts";
import { refusalOf } from "./build-on.ts";
import { byCause, mayNotRead } from "./denials.ts";
import { fromOf, MAY_NOT_READ, readingSentence, survey } from "./read.ts";
import { NO_SIGNER, signerOf } from "./signer.ts";
import { scopeOf, trustOf } from "./trust.ts";

const LOOK_MS = 10_000;

type Refusal = "canary_unknown" | "unreachable" | "usage" | "keys" | "not_signed" | "may_not_read";

/**
 * Adds a canary plan to each upload job. Fails before anything is sent if a server does not support canary rollouts.
 */
export async function withCanaries(
  command: ClusterOptions & { readonly uploads: readonly UploadJob[] },
  steps: readonly CanaryStep[],
  keys: readonly SigningKey[],
  voice: Voice,
): Promise<Result<readonly UploadJob[], Refusal>> {
  const { uploads, clusters } = command;
  const [cluster] = clusters;
  if (cluster === undefined || clusters.length > 1)
    return refused(
      "usage",
      "--canary works on one cluster at a time: give one host, or add -m if the hosts are in the same cluster",
    );
  const jobs: UploadJob[] = [];
  for (const job of uploads) {
    const about = nameOf({ cluster: cluster.name, path: job.path });
    const all = await survey(job.path, fromOf(command, LOOK_MS));
    if (mayNotRead(all)) return refused("may_not_read", readingSentence(`${about}: --canary`, MAY_NOT_READ));
    const servers = all.filter(({ isConfigured }) => isConfigured !== false);
    const answering = servers.filter(({ answered }) => answered);
    if (answering.length === 0)
      return refused(
        "unreachable",
        `${about}: no server responded: ${adviceOnRefusal() ?? "check the host and port"}`,
      );
    const unable = answering.filter((server) => !server.features.includes("canary"));
    if (unable.length > 0)
      return refused(
        "canary_unknown",
        `${about}: canary rollouts are not supported by ${namesOf(unable)}: upgrade Ciruela there, or omit --canary; nothing was sent`,
      );
    const silent = servers.filter(({ answered }) => !answered);
    // The concise format lists unresponsive servers in its summary, so only the other formats need this note.
    for (const [words, some] of byCause(voice.terminal === undefined ? silent : []))
      voice.note(`note: ${about}: ${namesOf(some)} ${words}, so it is left for the last step`);
    const groups = groupsOf(answering, steps);
    if (!groups.ok) return groups;
    const before = presentAt(answering);
    const trust = await trustOf(command, job.path, keys);
    if (!trust.ok) return trust;
    if (before !== null) {
      // The user will pre-sign a rollback to a version that the servers reported, so check who signed that version.
      const listed = releasesAt(answering).versions.find(({ image }) => image === before);
      const signer = listed === undefined ? NO_SIGNER : await signerOf(listed, trust.value);
      const why = refusalOf(
        { scope: scopeOf(command, job.path), image: before, signer, trust: trust.value, isRollbackTarget: true },
        voice,
      );
      if (why !== null) return refused("not_signed", why);
    }
    if (voice.terminal === undefined)
      voice.note(`canary: ${about}: ${groups.value.map(namesOf).join(", then ")}, then all others`);
    else {
      const names = createServerNames(servers);
      const order = groups.value.map((group) => names.list(group)).join(", then ");
      voice.note(`Canary rollout of ${job.path}: ${order} first, then all other servers.`);
    }
    jobs.push({ ...job, canary: { steps: groups.value.map(machinesOf), before } });
  }
  return accepted(jobs);
}

export function exitOfCanaries(code: Refusal): number {
  return code === "usage" || code === "keys" ? EXIT.usage : EXIT.upload;
}

/**
 * Assigns each server to the first step that selects it. Servers are sorted by name, so that every rollout uses the
 * same canaries.
 */
export function groupsOf(
  servers: readonly Surveyed[],
  steps: readonly CanaryStep[],
): Result<readonly (readonly Surveyed[])[], "usage"> {
  const sorted = servers.toSorted((a, b) => (nameOfServer(a) < nameOfServer(b) ? -1 : 1));
  const taken = new Set<Surveyed>();
  const groups: (readonly Surveyed[])[] = [];
  for (const step of steps) {
    const group: Surveyed[] = [];
    if (step.kind === "name") {
      const named = sorted.filter((server) => isCalled(server, step.name));
      if (named.length === 0)
        return refused(
          "usage",
          `--canary: the cluster has no server named ${quoted(step.name)}: run \`ciruela status\` to list the servers`,
        );
      group.push(...named.filter((server) => !taken.has(server)));
    } else {
      const wanted = step.kind === "count" ? step.servers : Math.ceil((servers.length * step.percent) / 100);
      group.push(...sorted.filter((server) => !taken.has(server)).slice(0, Math.max(0, wanted - taken.size)));
    }
    for (const server of group) taken.add(server);
    if (group.length > 0) groups.push(group);
  }
  return accepted(groups);
}

function isCalled({ hostname, addresses }: Surveyed, name: string): boolean {
  return hostname === name || addresses.some((address) => address === name || address.startsWith(`${name}:`));
}

function machinesOf(servers: readonly Surveyed[]): readonly MachineId[] {
  return servers.flatMap(({ machine }) => parseMachineId(machine ?? "") ?? []);
}

/** Returns the newest image that is complete on any server, which is the rollback target if the canary fails. */
function presentAt(servers: readonly Surveyed[]): ImageId | null {
  const there = servers.flatMap(({ holdings }) => holdings.filter(({ state }) => state === "complete"));
  return there.toSorted((a, b) => (a.since > b.since ? -1 : 1))[0]?.image ?? null;
}
