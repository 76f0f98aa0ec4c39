/**
 * Runs surveys of the cluster repeatedly while servers are missing the image.
 *
 * Surveys find servers that the upload has not contacted, such as listed servers that no peer has ever seen. They also
 * identify each machine regardless of its address, and show the problems that servers without the image report.
 *
 *   idle -> surveying -> results stored -> idle, with exponential backoff
 */
import type { Effect } from "../../effect.ts";
import type { Event } from "../../event.ts";
import { type Address, hostOf, type MachineId, type MonoMs, type Now } from "../../ids.ts";
import { operation } from "../../operations.ts";
import {
  createSurvey,
  isRetrying,
  step,
  type Surveyed,
  surveyed,
  type SurveyState,
  wakeAt,
} from "../survey.ts";
import { areRefusingClocksKnown, tellClocks } from "./clocks.ts";
import { addJoinedServers, currentMembers, discoverAt, dropDepartedServers } from "./membership-changes.ts";
import { sharedNames } from "./names.ts";
import type { Surveys, Cluster, Transfer, UploaderState, Waiting } from "./state.ts";

const LOOK_MS = 10_000;
const AGAIN_MS = 1_000;
/** The longest pause between surveys grows with the cluster, because a survey sends requests to every server. */
const AGAIN_MS_PER_SERVER = 100;
const AGAIN_MS_SMALL_CLUSTER = 4_000;
const AGAIN_MS_MAX = 30_000;
const FALLBACK_ENTRY_POINTS_MAX = 8;
/** An upload normally starts its first survey only after running for this long. */
const CURIOUS_MS = 2_000;
/** If only one server accepted the upload, how long completion waits for a survey to reveal its silent peers. */
const ALONE_MS = 1_000;
/** How long the report of a failure waits for the first survey. */
const FAILED_MS = 2_000;

export function createSurveys(now: Now): Surveys {
  return {
    survey: null,
    completedCount: 0,
    nextAt: now.mono,
    isFollowUp: false,
    areEntryPointsDown: false,
    seen: new Map(),
  };
}

export function surveyWhenDue(state: UploaderState, cluster: Cluster, now: Now, out: Effect[]): void {
  const { surveys } = cluster;
  if (surveys.survey !== null) {
    if (now.mono >= wakeAt(surveys.survey)) feed(state, cluster, { kind: "wake" }, now, out);
    return;
  }
  const isWanted = state.transfers.some((each) => each.cluster === cluster && isCurious(state, each, now));
  if (isWanted && now.mono >= surveys.nextAt) begin(state, cluster, now, out);
}

function begin(state: UploaderState, cluster: Cluster, now: Now, out: Effect[]): void {
  const { surveys, job } = cluster;
  const accepting = surveys.areEntryPointsDown
    ? state.transfers.flatMap((each) => (each.cluster === cluster ? [...each.accepted] : []))
    : [];
  const fallback = [...new Set(accepting)].filter((address) => !cluster.initial.has(address));
  const entryPoints = [...job.entryPoints, ...fallback.slice(-FALLBACK_ENTRY_POINTS_MAX)];
  const config = { path: null, entryPoints, deadlineMs: LOOK_MS, holdings: false };
  surveys.survey = createSurvey(config, now);
  feed(state, cluster, { kind: "wake" }, now, out);
}

function isCurious({ config }: UploaderState, transfer: Transfer, now: Now): boolean {
  const { signed, finished, accepted, rejected, clocks, startedAt } = transfer;
  if (signed === null || finished !== null || accepted.size + rejected.size === 0) return false;
  const isLong = now.mono - startedAt >= CURIOUS_MS;
  return config.confirm === "all" || clocks === "wanted" || isLong || isAlone(transfer);
}

/**
 * Returns true if exactly one server accepted the upload and reported no peers: it either has none or cannot see them.
 */
function isAlone({ accepted, conns, discovered, machineAt }: Transfer): boolean {
  if (accepted.size !== 1 || [...conns.values()].includes("asked")) return false;
  const own = [...accepted].map((address) => machineAt.get(address));
  return [...discovered.keys()].every((machine) => own.includes(machine));
}

/**
 * Returns true if completion should wait briefly for a survey, because the only known server may have silent peers to
 * report.
 */
export function mayNameOthers(state: UploaderState, transfer: Transfer, now: Now): boolean {
  const { cluster } = transfer;
  if (cluster.surveys.completedCount > 0 || !isAlone(transfer)) return false;
  transfer.receivedAt ??= now.mono;
  if (now.mono - transfer.receivedAt < ALONE_MS) return true;
  if (cluster.surveys.survey !== null) note(state, cluster, cluster.surveys.survey);
  return false;
}

/**
 * Returns true if a failure report should wait for the first survey, which may explain it. Starts that survey if
 * necessary.
 */
export function maySayWhy(state: UploaderState, transfer: Transfer, now: Now, out: Effect[]): boolean {
  const { cluster } = transfer;
  const { surveys } = cluster;
  if (surveys.completedCount === 0 && surveys.survey === null) begin(state, cluster, now, out);
  if (surveys.completedCount > 0 || surveys.survey === null) return false;
  if (!isOverdue(transfer, now)) return true;
  note(state, cluster, surveys.survey);
  return false;
}

/**
 * Returns true if completion must wait for the clock skew report. Once overdue, that needs only the rejecting servers'
 * times.
 */
export function awaitsClocks(transfer: Transfer, now: Now, out: Effect[]): boolean {
  const { survey } = transfer.cluster.surveys;
  if (survey !== null && isOverdue(transfer, now)) reportKnownClocks(transfer, survey, now, out);
  return transfer.clocks === "wanted";
}

function isOverdue({ decidedAt }: Transfer, now: Now): boolean {
  return decidedAt !== null && now.mono - decidedAt >= FAILED_MS;
}

/** Forwards a response to the survey that requested it. Responses for a finished survey are dropped. */
export function surveyAnswered(
  state: UploaderState,
  { cluster, survey, op }: Extract<Waiting, { kind: "survey" }>,
  event: Extract<Event, { kind: "resolved" | "http_got" }>,
  now: Now,
  out: Effect[],
): void {
  if (cluster.surveys.survey === survey) feed(state, cluster, { ...event, op }, now, out);
}

function feed(state: UploaderState, cluster: Cluster, event: Event, now: Now, out: Effect[]): void {
  const { survey } = cluster.surveys;
  if (survey === null) return;
  for (const effect of step(survey, event, now)) {
    if (effect.kind === "resolve" || effect.kind === "http_get")
      out.push({ ...effect, op: operation(state, { kind: "survey", cluster, survey, op: effect.op }) });
    if (effect.kind === "stopped") ended(state, cluster, survey, now, out);
  }
  // Store preliminary results, because retries take seconds and an upload with a short deadline should still name
  // silent servers.
  if (event.kind === "wake" && cluster.surveys.completedCount === 0 && isRetrying(survey))
    note(state, cluster, survey);
  reportClocksEarly(state, cluster, survey, now, out);
}

/**
 * Reports clock skew without waiting for the retries of unrelated servers, because the upload cannot end before that
 * report.
 */
function reportClocksEarly(
  state: UploaderState,
  cluster: Cluster,
  survey: SurveyState,
  now: Now,
  out: Effect[],
): void {
  for (const transfer of state.transfers)
    if (transfer.cluster === cluster && transfer.clocks === "wanted" && isRetrying(survey))
      reportKnownClocks(transfer, survey, now, out);
}

function reportKnownClocks(transfer: Transfer, survey: SurveyState, now: Now, out: Effect[]): void {
  if (transfer.clocks !== "wanted") return;
  const machines = surveyed(survey, transfer.job.path).filter(({ isConfigured }) => isConfigured !== false);
  if (areRefusingClocksKnown(transfer, machines)) tellClocks(transfer, machines, now, out);
}

function ended(state: UploaderState, cluster: Cluster, survey: SurveyState, now: Now, out: Effect[]): void {
  const { surveys } = cluster;
  surveys.survey = null;
  surveys.completedCount += 1;
  surveys.areEntryPointsDown = ![...cluster.initial].some((each) => survey.servers.get(each)?.hasResponded);
  surveys.isFollowUp = dropDepartedServers(state, cluster, survey, now, out) && !surveys.isFollowUp;
  const longest = Math.max(AGAIN_MS_SMALL_CLUSTER, AGAIN_MS_PER_SERVER * survey.servers.size);
  const pause = Math.min(AGAIN_MS_MAX, longest, AGAIN_MS * 2 ** Math.min(surveys.completedCount - 1, 16));
  surveys.nextAt = (now.mono + (surveys.isFollowUp ? 0 : pause)) as MonoMs;
  note(state, cluster, survey);
  addJoinedServers(state, cluster, survey, out);
  for (const transfer of state.transfers) {
    if (transfer.cluster !== cluster) continue;
    const machines = surveys.seen.get(transfer.job.path)?.machines ?? [];
    meet(transfer, state.config.confirm === null ? atOtherPorts(transfer, machines) : machines);
    tellClocks(transfer, machines, now, out);
  }
}

/**
 * Returns the servers on other ports. Peers do not report them (see `told-name.ts`), but the upload waits for them too.
 */
function atOtherPorts({ accepted }: Transfer, machines: readonly Surveyed[]): readonly Surveyed[] {
  const portOf = (address: Address): string => address.slice(hostOf(address).length);
  const ports = new Set([...accepted].map(portOf));
  return ports.size === 0
    ? []
    : machines.filter(({ addresses }) => !addresses.some((each) => ports.has(portOf(each))));
}

/** Stores the survey's current results for each path that is being uploaded. */
function note(state: UploaderState, { surveys }: Cluster, survey: SurveyState): void {
  for (const { job, cluster } of state.transfers) {
    if (cluster.surveys !== surveys) continue;
    const { path } = job;
    const members = currentMembers(
      cluster,
      survey,
      surveyed(survey, path),
      surveys.seen.get(path)?.machines ?? [],
    );
    const machines = members.filter(({ isConfigured }) => isConfigured !== false);
    const byMachine = new Map(
      machines.flatMap((each) => (each.machine === null ? [] : [[each.machine, each]])),
    );
    surveys.seen.set(path, { machines, byMachine });
  }
}

/**
 * Adds responding servers that no peer has reported to the transfer. Also records the address of a known server whose
 * name does not resolve for this client, or resolves to several servers.
 */
function meet(transfer: Transfer, machines: readonly Surveyed[]): void {
  const { cluster, discovered, machineAt } = transfer;
  const shared = sharedNames(transfer);
  for (const { address, machine, answered } of machines) {
    if (!answered || machine === null) continue;
    const told = discovered.get(machine as MachineId);
    if (told !== undefined) {
      if (shared.has(told) || cluster.candidates.get(told)?.length === 0)
        machineAt.set(address, machine as MachineId);
      continue;
    }
    if (!discoverAt(transfer, machine as MachineId, address)) return;
  }
}

/** Returns the servers with a duplicate machine ID. A message that carries such an ID could refer to any of them. */
export function copiesOf({ cluster, job }: Transfer): readonly Surveyed[] {
  return (cluster.surveys.seen.get(job.path)?.machines ?? []).filter(({ isCopy }) => isCopy);
}

export function seenAt({ cluster, job }: Transfer, address: Address): Surveyed | null {
  const machines = cluster.surveys.seen.get(job.path)?.machines ?? [];
  return machines.find(({ addresses }) => addresses.includes(address)) ?? null;
}
