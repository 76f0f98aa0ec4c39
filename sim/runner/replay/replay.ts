/**
 * Replays a server's recording against the current kernel, and compares the effects of each step with the recorded
 * ones.
 *
 * Each snapshot in the recording replaces the replayed state, so a divergence lasts only until the next snapshot.
 */
import { parseSubject } from "../../../kernel/boundary/status/problem-catalog.ts";
import { parseLegacyProblem } from "../../../kernel/boundary/status/legacy-problems.ts";
import type { Problem } from "../../../kernel/boundary/status/problem-codes/catalog.ts";
import { DEFAULT_LIMITS, DEFAULT_SETTINGS } from "../../../kernel/boundary/config.ts";
import type { Effect } from "../../../kernel/boundary/effect.ts";
import type { Event } from "../../../kernel/boundary/event.ts";
import { type Now, parseVPath } from "../../../kernel/core/model/ids.ts";
import { createNode, type NodeState, step } from "../../../kernel/server/dispatch/step.ts";
import {
  type RecordedCrash,
  createRecordingReadState,
  readItems,
  hashEffects,
} from "../../../kernel/server/recording/recording.ts";
import type { Space } from "../../../kernel/storage/staging/stage-size.ts";
import { OPEN_SECURITY } from "../../../kernel/boundary/security-mode.ts";

/** Returns the chunks of a recording in order. Each call starts again from the beginning. */
export type RecordingChunks = () => Iterable<Uint8Array>;

export type ReplayedStep = {
  /** Step number, starting at 1. */
  readonly number: number;
  readonly now: Now;
  readonly event: Event;
  /** The effects that the current kernel produces. The list is empty if it throws. */
  readonly effects: readonly Effect[];
  readonly node: NodeState;
};

export type ReplayResult = {
  readonly steps: number;
  readonly first: Now | null;
  readonly last: Now | null;
  /** The error with which the recorded server exited, if any. */
  readonly ended: RecordedCrash | null;
  /** True if the recorded server crashed in the middle of its last step. */
  readonly endedInStep: boolean;
  /** The error that the current kernel throws, and the step at which it does so. */
  readonly failed: { readonly error: string; readonly step: number } | null;
  /** The steps whose effects differ from the recording, up to the first failure. */
  readonly divergentSteps: readonly number[];
};

const DIVERGENCES_MAX = 1_000;

export function replay(
  parts: RecordingChunks,
  onStep: (step: ReplayedStep) => void = () => {},
): ReplayResult {
  const before = createRecordingReadState();
  const divergentSteps: number[] = [];
  let node: NodeState | null = null;
  let steps = 0;
  let first: Now | null = null;
  let last: Now | null = null;
  let ended: RecordedCrash | null = null;
  let failed: ReplayResult["failed"] = null;
  let continuedAfterFailure = false;
  let effects: readonly Effect[] | null = null;
  for (const part of parts()) {
    for (const item of readItems(part, before)) {
      if (item.kind === "ended") ended = { error: item.error, at: item.at };
      else if (failed !== null) continuedAfterFailure = true;
      if (failed !== null) continue;
      if (item.kind === "snapshot") node = upgradeSnapshot(item.node, item.now);
      if (item.kind === "outcome" && effects !== null) {
        if (hashEffects(effects) !== item.sum && divergentSteps.length < DIVERGENCES_MAX)
          divergentSteps.push(steps);
        effects = null;
      }
      if (item.kind !== "event" || node === null) continue;
      const { event, now } = item;
      steps += 1;
      first ??= now;
      last = now;
      try {
        effects = step(node, event, now);
      } catch (error) {
        failed = { error: error instanceof Error ? error.message : String(error), step: steps };
      }
      onStep({ number: steps, now, event, effects: effects ?? [], node });
    }
  }
  const endedInStep = ended !== null && (effects !== null || (failed !== null && !continuedAfterFailure));
  return { steps, first, last, ended, endedInStep, failed, divergentSteps };
}

const DOWNLOAD_DEFAULTS = { recipes: null, isCompressible: false, slowestStepMs: 0 };
/** The fields that earlier releases stored directly in a download, by the group that now holds them. */
const DOWNLOAD_GROUPS = {
  indexFetch: ["uploadedIndex", "deltaBase", "sharedIndexUntil", "indexTimeouts"],
  scheduler: ["peerBlocksInFlight", "isFollowing", "sourcesAt", "probeAt"],
  announcements: ["unannounced", "partlyAnnounced", "fullyAnnouncedAt", "announcedAt", "announcedMask"],
  progress: [
    "startedAt",
    "slowestStepMs",
    "lastProgressAt",
    "idleMs",
    "arrivals",
    "fetchedBytes",
    "linkedBytes",
  ],
  staging: ["pendingCopies", "mayBePublished", "incomplete", "afresh"],
};
const CONNECTION_DEFAULTS = { slowestResponseMs: 0, idleRounds: 0 };

type RunningHook = NodeState["hooks"]["running"][number];

/** Earlier releases kept one hook for each path, and acted on services within its process. */
function upgradeHook({ job, op, isCancelled }: RunningHook): RunningHook {
  const services = { units: [], request: null, hasActed: false, isOvertaken: false };
  const subject = { place: { path: job.path } } as RunningHook["subject"];
  const phase = op === null ? "listing" : "process";
  return { job, op, isCancelled, phase, subject, versionName: undefined, ...services };
}

/** Upgrades a snapshot from an earlier release by giving missing fields their initial values. */
function upgradeSnapshot(node: NodeState, now: Now): NodeState {
  const config = {
    ...node.config,
    security: node.config.security ?? OPEN_SECURITY,
    settings: { ...DEFAULT_SETTINGS, ...node.config.settings },
    limits: { ...DEFAULT_LIMITS, ...node.config.limits },
  };
  const fresh = createNode(config, "", now);
  const view = { ...fresh.gossip.view, ...node.gossip.view };
  // Earlier releases kept the active peers in a set.
  view.activePeers = [...view.activePeers].toSorted((a, b) => (a.machine < b.machine ? -1 : 1));
  // Earlier releases kept the space accounting in `gc`.
  const {
    space: old,
    fullRoots = new Set(),
    identities = new Map(),
    ...gc
  } = node.gc as Record<string, unknown>;
  const moved: object = { ...(old as object), fullRoots, identities };
  const space = node.space ?? upgradeSpace({ ...fresh.space, ...moved });
  for (const download of [...node.downloads.running.values(), ...node.downloads.early.values()])
    upgradeDownload(download, now);
  for (const conn of node.connections.conns.values())
    Object.assign(conn, { ...CONNECTION_DEFAULTS, ...(conn as object) });
  if (node.hooks?.running instanceof Map)
    node.hooks.running = Array.from(node.hooks.running.values(), upgradeHook);
  const restored = { ...node, config, gc, space, gossip: { ...node.gossip, view } };
  return upgradeProblems(withDefaults(fresh, restored) as NodeState);
}

/**
 * Earlier releases kept each problem as its message. Some kept the findings about a copy, and the error of a removal, only
 * in the list of problems.
 */
function upgradeProblems(node: NodeState): NodeState {
  const { list, startFindings } = node.problems;
  const upgrade = (about: string, old: Problem | string): Problem =>
    typeof old === "string" ? ({ ...parseLegacyProblem(about, old), what: old } as Problem) : old;
  for (const problems of [list, node.stalls.reported])
    for (const [subject, old] of problems) problems.set(subject, upgrade(subject, old));
  for (const [subject, findings] of startFindings) {
    if (!list.has(subject)) startFindings.delete(subject);
    for (const each of findings)
      Object.assign(each, { problem: upgrade(subject, each.problem ?? Reflect.get(each, "text")) });
  }
  for (const [subject, problem] of list) {
    const { kind, name } = parseSubject(subject);
    const path = kind === "removal of PATH" ? parseVPath(name) : null;
    if (path !== null) node.retention.errors.set(path, problem);
  }
  for (const [path, suspect] of node.scrub.damaged) {
    const old = suspect.problem === undefined ? (list.get(`damage of ${path}`) ?? null) : suspect.problem;
    const problem = old === null ? null : upgrade(`damage of ${path}`, old);
    Object.assign(suspect, { needsRepair: false, ...(suspect as object), problem });
  }
  for (const [path, restore] of node.presence.restores)
    restore.hasOwnProblem ??= list.has(`damage of ${path}`);
  return node;
}

/** Moves the fields of a download from an earlier release into their groups. */
function upgradeDownload(download: Record<string, unknown>, now: Now): void {
  const deltas = download["deltas"] as { kind: string; located?: unknown; reusedBytes?: number } | undefined;
  if (deltas?.kind === "active") {
    // The order of the fields must stay the same, because the digest of a state depends on it.
    deltas.located ??= new Map();
    deltas.reusedBytes ??= 0;
  }
  if ("progress" in download) return;
  Object.assign(download, { ...DOWNLOAD_DEFAULTS, startedAt: now.mono, ...download });
  for (const [group, fields] of Object.entries(DOWNLOAD_GROUPS)) {
    const moved = Object.fromEntries(fields.map((field) => [field, download[field]]));
    download[group] = Object.assign(moved, download[group]);
    for (const field of fields) delete download[field];
  }
}

type SpaceAccounting = NodeState["space"] & { readonly chargedBytes?: Map<string, number> };

/** Converts the space accounting of releases that reserved only bytes. */
function upgradeSpace({ chargedBytes, ...space }: SpaceAccounting): SpaceAccounting {
  if (chargedBytes === undefined) return space;
  const read = (from: object, field: string): Space => ({
    bytes: Number(Reflect.get(from, field)),
    inodes: 0,
  });
  for (const [device, bytes] of chargedBytes) space.charged.set(device, { bytes, inodes: 0 });
  for (const [path, old] of space.oversized) space.oversized.set(path, { ...old, need: read(old, "bytes") });
  for (const [stage, old] of space.reservations)
    space.reservations.set(stage, {
      content: read(old, "blockBytes"),
      copies: read(old, "copyBytes"),
      advance: read(old, "advanceBytes"),
    });
  return space;
}

/** Fills in the fields that only `fresh` has, at the top level and one level down. */
function withDefaults(fresh: object, restored: object): object {
  const out: Record<string, unknown> = { ...fresh, ...restored };
  for (const [name, part] of Object.entries(fresh) as [string, unknown][]) {
    const own = out[name];
    if (isPlainObject(part) && isPlainObject(own)) out[name] = { ...part, ...own };
  }
  return out;
}

function isPlainObject(value: unknown): value is object {
  return typeof value === "object" && value !== null && Object.getPrototypeOf(value) === Object.prototype;
}
