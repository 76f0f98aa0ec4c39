/**
 * Observes a run, and keeps a frame whenever the visible state of the cluster changes. A server's version comes from the
 * files on its disk, so a frame shows what an application would read. Observing must not change the run's digest.
 */
import type { UploadEndReason, UploaderReport } from "../../kernel/boundary/upload-events.ts";
import { progressOf } from "../../kernel/server/monitoring/status/status.ts";
import { type ExemptionName, EXEMPTIONS } from "../invariants/exemptions.ts";
import { getOrCreate } from "../invariants/tables.ts";
import type { RunObserver } from "../reports/recording/recorder.ts";
import { runningStateOf, subtreeAt } from "../runner/observation/inspect-server.ts";
import { describeTreeDifference } from "../runner/observation/tree-difference.ts";
import type { Script } from "../scenarios/script/script.ts";
import { contentOf } from "../world/disk/content/generated-trees.ts";
import type { Subtree } from "../world/disk/state/subtree-cache.ts";
import type { Host } from "../world/hosts/host-types.ts";
import type { World } from "../world/hosts/world.ts";
import { TRAFFIC_KINDS } from "../world/network/network.ts";
import { endOf, SITE_PATH, uploadsOf } from "./limits.ts";
import {
  type ClientView,
  type Excuse,
  type Frame,
  type HostPair,
  linksOf,
  type ServerView,
} from "./scene.ts";

type FrameObserver = RunObserver & { readonly frames: readonly Frame[]; readonly excuses: readonly Excuse[] };

const FAILURE_REASONS: Readonly<Record<Exclude<UploadEndReason, "received">, string>> = {
  rejected: "the servers rejected the version",
  deadline: "too few servers confirmed the version before the deadline",
  unreachable: "it could not reach the servers",
  hook: "an after hook failed",
  may_not_read: "it may not read the confirmations",
  no_majority: "no majority of the servers responded",
  canary_left: "a canary has left the cluster",
  source: "its files changed during the upload",
};

export function createFrameObserver(script: Script): FrameObserver {
  const frames: Frame[] = [];
  const excuses: Excuse[] = [];
  const end = endOf(script);
  const uploads = uploadsOf(script).map((upload) => ({
    ...upload,
    tree: contentOf(upload.content, upload.files, upload.bytes),
  }));
  const treeVersions = new WeakMap<Subtree, number | null>();
  const imageVersions = new Map<string, number | null>();
  const results = new Map<string, Pick<ClientView, "status" | "reason">>();
  const rejections = new Map<string, string>();
  const intactVersions = new Map<string, number | null>();
  let world: World | null = null;
  let usedExemptions = (): readonly ExemptionName[] => [];
  let previous = "";
  let isHealing = false;

  /** The runner names the host of a client's second upload like `c1x2`, where 2 counts all uploads. */
  function versionOfClient(name: string): number | null {
    const [client, count] = name.split("x");
    const upload = count === undefined ? uploads.find((each) => each.client === client) : uploads[+count - 1];
    return upload?.content ?? null;
  }

  function viewDisk(host: Host): Pick<ServerView, "version" | "isDamaged"> {
    const subtree = subtreeAt(host, SITE_PATH);
    const identify = (found: Subtree): number | null =>
      uploads.find(({ tree }) => describeTreeDifference(found, tree, () => false) === null)?.content ?? null;
    const version = subtree && getOrCreate(treeVersions, subtree, () => identify(subtree));
    if (subtree !== null && version === null)
      return { version: intactVersions.get(host.name) ?? null, isDamaged: true };
    intactVersions.set(host.name, version);
    return { version };
  }

  function viewDownload(host: Host): ServerView["download"] {
    const node = runningStateOf(host);
    const [download] = node?.downloads.running.values() ?? [];
    if (node === null || download === undefined) return null;
    const progress = progressOf(node, download);
    const [all, missing] = [Number(progress["new_blocks"]), Number(progress["missing_blocks"])];
    return {
      version: imageVersions.get(download.pending.image) ?? null,
      percent: all === 0 ? 0 : Math.floor((100 * (all - missing)) / all),
    };
  }

  function viewServer(host: Host): ServerView {
    const power = {
      running: "up",
      paused: "paused",
      down: host.station.state === "off" ? "off" : "stopped",
    } as const;
    return {
      name: host.name,
      power: power[host.state()],
      ...viewDisk(host),
      download: viewDownload(host),
    };
  }

  function viewClient(host: Host): ClientView {
    const result = results.get(host.name) ?? { status: host.state() === "down" ? "dead" : "uploading" };
    return { name: host.name, version: versionOfClient(host.name), ...result };
  }

  function onReport(name: string, report: UploaderReport): void {
    if (report.type === "scanned") imageVersions.set(report.image, versionOfClient(name));
    if (report.type === "rejected" || report.type === "aborted") rejections.set(name, report.reason);
    if (report.type === "error") results.set(name, { status: "failed", reason: report.detail });
    if (report.type !== "finished") return;
    const reason = FAILURE_REASONS[report.why === "received" ? "deadline" : report.why];
    const code = report.why === "rejected" && rejections.has(name) ? ` (${rejections.get(name)})` : "";
    results.set(name, report.ok ? { status: "done" } : { status: "failed", reason: reason + code });
  }

  function addExcuses(names: readonly ExemptionName[], time: number): void {
    for (const name of names)
      if (!excuses.some((each) => each.name === name))
        excuses.push({ time, name, sentence: EXEMPTIONS[name].sentence });
  }

  function isBlocked(observed: World, pair: HostPair): boolean {
    const [a, b] = pair.map((name) => observed.host(name)?.station);
    return (
      a !== undefined &&
      b !== undefined &&
      TRAFFIC_KINDS.some((kind) => !observed.network.connects(a, b, kind))
    );
  }

  function sample(): void {
    const observed = world;
    if (observed === null || isHealing || observed.timeline.now() > end) return;
    const servers = observed.hosts().filter(({ station }) => station.listens);
    const clients = observed.hosts().filter(({ station }) => !station.listens);
    const hosts = { servers: servers.map(viewServer), clients: clients.map(viewClient) };
    const view = { ...hosts, cuts: linksOf(hosts).filter((pair) => isBlocked(observed, pair)) };
    addExcuses(usedExemptions(), observed.timeline.now());
    const text = JSON.stringify(view);
    if (text !== previous) frames.push({ time: observed.timeline.now(), ...view });
    previous = text;
  }

  return {
    frames,
    excuses,
    built(built, exemptions) {
      [world, usedExemptions] = [built, () => exemptions.names()];
    },
    acted: sample,
    stepped({ host, effects }) {
      for (const effect of effects) if (effect.kind === "report") onReport(host, effect.report);
      sample();
    },
    healing() {
      isHealing = true;
    },
    // The final checks judge what the stage has shown since its last change.
    ended({ exemptions, excused, failure }) {
      if (failure !== null) sample();
      const hasLostPath = excused.length > 0;
      addExcuses(
        [...exemptions, ...(hasLostPath ? ["no_intact_source" as const] : [])],
        frames.at(-1)?.time ?? 0,
      );
    },
  };
}
