/**
 * Runs surveys of the cluster repeatedly while servers are missing the image.
 *
 * Surveys find servers that the upload has not contacted, such as listed servers that no peer has ever seen. They also
 * identify each machine regardless of its address, and show the problems that servers without the image report.
 *
 *   idle -> surveying -> results stored -> idle, with exponential backoff
 *
 * `progress/poll-schedule.ts` explains why a repeated survey is postponed while the upload advances normally, and
 * `large-cluster.ts` why a large cluster is not surveyed at all during that time.
 */
import type { Event } from "../../../boundary/event.ts";
import type { MachineId, MonoMs, Now } from "../../../core/model/ids.ts";
import { registerOperation } from "../../../boundary/pending-operations.ts";
import {
  createSurvey,
  isRetrying,
  step,
  type SurveyedServer,
  surveyResults,
  type SurveyState,
  wakeAt,
} from "../../survey/survey.ts";
import { unaddressedPeers } from "../../survey/unaddressed-peers.ts";
import { areRefusingClocksKnown, reportClockSkew } from "./clock-skew.ts";
import {
  addJoinedServers,
  currentMembers,
  discoverServerAt,
  dropDepartedServers,
} from "./apply-membership-changes.ts";
import { sharedNames } from "./discovery.ts";
import { arePeerListsKnown, isLargeAndActive } from "./large-cluster.ts";
import {
  type ClusterSurveys,
  type UploadCluster,
  type UploadTransfer,
  type UploaderState,
  type OperationOf,
  hasOfferInFlight,
  transfersTo,
} from "../state.ts";
import { acceptedAddresses, addressesWhere, ensureServer, serverAt } from "../server-records.ts";
import { isAdvancingNormally } from "../progress/poll-schedule.ts";
import { isStillDown } from "../progress/remember.ts";
import { excusesDownServers } from "../../../core/model/confirm-requirement.ts";
import { portOf } from "./addresses.ts";

const SURVEY_DEADLINE_MS = 10_000;
const PAUSE_MS = 1_000;
/**
 * The maximum pause between surveys grows by this much for each server in the cluster, because a survey sends requests
 * to every server.
 */
const PAUSE_MS_PER_SERVER = 100;
const PAUSE_MS_SMALL_CLUSTER = 4_000;
const PAUSE_MS_MAX = 30_000;
const FALLBACK_ENTRY_POINTS_MAX = 8;
/** An upload normally starts its first survey only after running for this long. */
const FIRST_SURVEY_DELAY_MS = 2_000;
/** A conditional change that is decided waits only for the servers that are up, so it finds out sooner which are. */
const MADE_SURVEY_DELAY_MS = 500;
/**
 * If only one server accepted the upload, wait up to this long before finishing, so that a survey can reveal whether it
 * has unreachable peers.
 */
const SINGLE_SERVER_WAIT_MS = 1_000;
/** How long to delay reporting a failed upload, so that the first survey can finish and help explain the failure. */
const FAILURE_REPORT_WAIT_MS = 2_000;

export function createSurveys(now: Now): ClusterSurveys {
  return {
    survey: null,
    completedCount: 0,
    nextAt: now.mono,
    latestAt: now.mono,
    isFollowUp: false,
    areEntryPointsDown: false,
    unaddressed: null,
    hasResults: false,
  };
}

export function surveyWhenDue(state: UploaderState, cluster: UploadCluster): void {
  const { surveys } = cluster;
  if (surveys.survey !== null) {
    if (state.now.mono >= wakeAt(surveys.survey)) stepSurvey(state, cluster, { kind: "wake" });
    return;
  }
  if (state.now.mono < surveys.nextAt) return;
  const wanting = transfersTo(state, cluster).filter((each) => needsSurvey(state, each));
  if (wanting.length === 0) return;
  const isPostponed =
    state.now.mono < surveys.latestAt &&
    wanting.every((each) => each.clocks !== "wanted" && isAdvancingNormally(each, state.now.mono));
  if (isPostponed) surveys.nextAt = (state.now.mono + PAUSE_MS) as MonoMs;
  else startSurvey(state, cluster);
}

function startSurvey(state: UploaderState, cluster: UploadCluster): void {
  const { surveys, job } = cluster;
  const accepting = surveys.areEntryPointsDown ? transfersTo(state, cluster).flatMap(acceptedAddresses) : [];
  const fallback = [...new Set(accepting)].filter((address) => !cluster.initial.has(address));
  const entryPoints = [...job.entryPoints, ...fallback.slice(-FALLBACK_ENTRY_POINTS_MAX)];
  const deadlineMs = SURVEY_DEADLINE_MS + (state.config.tunnelMs ?? 0);
  const down = surveys.completedCount > 0 ? [] : state.config.uploads.flatMap((each) => each.down ?? []);
  const { confirm, memory } = state.config;
  const isConditional = transfersTo(state, cluster).every(({ condition }) => condition !== null);
  const skipsUnheard =
    surveys.completedCount === 0 && (confirm === null ? isConditional : excusesDownServers(confirm));
  const config = { path: null, entryPoints, deadlineMs, holdings: false, down, skipsUnheard };
  surveys.survey = createSurvey(config, state.now);
  for (const address of memory?.downAt.keys() ?? [])
    if (isStillDown(state, address)) surveys.survey.priorContact.set(address, "down");
  stepSurvey(state, cluster, { kind: "wake" });
}

function needsSurvey(state: UploaderState, transfer: UploadTransfer): boolean {
  const { config } = state;
  const { begunAt, finished, clocks, startedAt } = transfer;
  if (begunAt === null || finished !== null) return false;
  if (addressesWhere(transfer, (each) => each.isAccepted || each.rejection !== null).length === 0)
    return false;
  if (clocks === "wanted" || awaitsUnseenPeers(state, transfer)) return true;
  if (isLargeAndActive(state, transfer)) return false;
  // The confirmation that completes the digests normally ends the upload.
  if (transfer.activity.at === state.now.mono && arePeerListsKnown(transfer)) return false;
  const isMade = transfer.condition?.outcome?.kind === "made";
  const isLong = state.now.mono - startedAt >= (isMade ? MADE_SURVEY_DELAY_MS : FIRST_SURVEY_DELAY_MS);
  const countsServers = typeof config.confirm === "string";
  return countsServers || isLong || hasSingleServer(transfer);
}

/** A conditional change must reach every server that is up, including those that its entry server has not seen yet. */
function awaitsUnseenPeers({ config }: UploaderState, { condition, cluster }: UploadTransfer): boolean {
  return (
    config.confirm === null && condition?.hasUnseenPeers === true && cluster.surveys.completedCount === 0
  );
}

/**
 * Returns true if exactly one server accepted the upload and reported no peers: it either has none or cannot see them.
 */
function hasSingleServer(transfer: UploadTransfer): boolean {
  const [address, second] = acceptedAddresses(transfer);
  if (address === undefined || second !== undefined || hasOfferInFlight(transfer)) return false;
  return [...transfer.discovered.keys()].every((machine) => machine === serverAt(transfer, address).machine);
}

/**
 * Returns true if completion should wait briefly for a survey, because the only known server may have silent peers to
 * report.
 */
export function awaitsPeerDiscovery(state: UploaderState, transfer: UploadTransfer): boolean {
  const { cluster } = transfer;
  if (awaitsUnseenPeers(state, transfer))
    return state.now.mono - transfer.startedAt < state.config.deadlineMs;
  if (cluster.surveys.completedCount > 0 || !hasSingleServer(transfer)) return false;
  transfer.receivedAt ??= state.now.mono;
  if (state.now.mono - transfer.receivedAt < SINGLE_SERVER_WAIT_MS) return true;
  if (cluster.surveys.survey !== null) storeResults(state, cluster, cluster.surveys.survey);
  return false;
}

/**
 * Returns true if a failure report should wait for the first survey, which may explain it. Starts that survey if
 * necessary.
 */
export function awaitsFailureDiagnosis(state: UploaderState, transfer: UploadTransfer): boolean {
  const { cluster } = transfer;
  const { surveys } = cluster;
  if (surveys.completedCount === 0 && surveys.survey === null) startSurvey(state, cluster);
  if (surveys.completedCount > 0 || surveys.survey === null) return false;
  if (!isOverdue(transfer, state.now)) return true;
  storeResults(state, cluster, surveys.survey);
  return false;
}

/**
 * Returns true if completion must wait for the clock skew report. Once overdue, that needs only the rejecting servers'
 * times.
 */
export function awaitsClocks(state: UploaderState, transfer: UploadTransfer): boolean {
  const { survey } = transfer.cluster.surveys;
  if (survey !== null && isOverdue(transfer, state.now)) reportKnownClocks(state, transfer, survey);
  return transfer.clocks === "wanted";
}

function isOverdue({ decidedAt }: UploadTransfer, now: Now): boolean {
  return decidedAt !== null && now.mono - decidedAt >= FAILURE_REPORT_WAIT_MS;
}

/** Forwards a response to the survey that requested it. Responses for a finished survey are dropped. */
export function handleSurveyResponse(
  state: UploaderState,
  { cluster, survey, op }: OperationOf<"survey">,
  event: Extract<Event, { kind: "resolved" | "http_got" }>,
): void {
  if (cluster.surveys.survey === survey) stepSurvey(state, cluster, { ...event, op });
}

function stepSurvey(state: UploaderState, cluster: UploadCluster, event: Event): void {
  const { survey } = cluster.surveys;
  if (survey === null) return;
  // The pages of a server that is taking the upload may be queued behind its blocks.
  if (survey.config.skipsUnheard === true)
    for (const address of transfersTo(state, cluster).flatMap(acceptedAddresses))
      survey.priorContact.set(address, "up");
  for (const effect of step(survey, event, state.now)) {
    if (effect.kind === "resolve" || effect.kind === "http_get")
      state.effects.push({
        ...effect,
        op: registerOperation(state, { kind: "survey", cluster, survey, op: effect.op }),
      });
    if (effect.kind === "stopped") handleSurveyEnded(state, cluster, survey);
  }
  // Store the survey's preliminary results, because its retries take seconds and an upload with a short deadline should
  // still name the unresponsive servers.
  if (event.kind === "wake" && cluster.surveys.completedCount === 0 && isRetrying(survey))
    storeResults(state, cluster, survey);
  // Report clock skew without waiting for the retries of unrelated servers, because the upload cannot end before that
  // report.
  for (const transfer of transfersTo(state, cluster))
    if (transfer.clocks === "wanted" && isRetrying(survey)) reportKnownClocks(state, transfer, survey);
}

function reportKnownClocks(state: UploaderState, transfer: UploadTransfer, survey: SurveyState): void {
  if (transfer.clocks !== "wanted") return;
  const machines = surveyResults(survey, transfer.job.path).filter(
    ({ isConfigured }) => isConfigured !== false,
  );
  if (areRefusingClocksKnown(transfer, machines)) reportClockSkew(state, transfer, machines);
}

function handleSurveyEnded(state: UploaderState, cluster: UploadCluster, survey: SurveyState): void {
  const { surveys } = cluster;
  surveys.survey = null;
  surveys.completedCount += 1;
  surveys.unaddressed = unaddressedPeers(survey);
  surveys.areEntryPointsDown = ![...cluster.initial].some((each) => survey.servers.get(each)?.hasResponded);
  surveys.isFollowUp = dropDepartedServers(state, cluster, survey) && !surveys.isFollowUp;
  const longest = Math.max(PAUSE_MS_SMALL_CLUSTER, PAUSE_MS_PER_SERVER * survey.servers.size);
  const pause = Math.min(PAUSE_MS_MAX, longest, PAUSE_MS * 2 ** Math.min(surveys.completedCount - 1, 16));
  surveys.nextAt = (state.now.mono + (surveys.isFollowUp ? 0 : pause)) as MonoMs;
  surveys.latestAt = (state.now.mono + (surveys.isFollowUp ? 0 : PAUSE_MS_MAX)) as MonoMs;
  storeResults(state, cluster, survey);
  addJoinedServers(state, cluster, survey);
  for (const transfer of transfersTo(state, cluster)) {
    const { machines } = transfer.surveyed;
    const needsAll = state.config.confirm !== null || transfer.condition?.hasUnseenPeers === true;
    addSurveyedServers(transfer, needsAll ? machines : atOtherPorts(transfer));
    reportClockSkew(state, transfer, machines);
  }
}

/**
 * Returns the servers on other ports. Peers do not report them (see `client/peer-names.ts`), but the upload waits for them too.
 */
function atOtherPorts(transfer: UploadTransfer): readonly SurveyedServer[] {
  const ports = new Set(acceptedAddresses(transfer).map(portOf));
  if (ports.size === 0) return [];
  return transfer.surveyed.machines.filter(
    ({ addresses }) => !addresses.some((each) => ports.has(portOf(each))),
  );
}

/** Stores the survey's current results in each transfer. */
function storeResults(state: UploaderState, cluster: UploadCluster, survey: SurveyState): void {
  cluster.surveys.hasResults = true;
  for (const transfer of transfersTo(state, cluster)) {
    const found = surveyResults(survey, transfer.job.path);
    const members = currentMembers(cluster, survey, found, transfer.surveyed.machines);
    const machines = members.filter(({ isConfigured }) => isConfigured !== false);
    const byMachine = new Map(
      machines.flatMap((each) => (each.machine === null ? [] : [[each.machine, each]])),
    );
    transfer.surveyed = { machines, byMachine };
  }
}

/**
 * Adds responding servers that no peer has reported to the transfer. Also records the address of a known server whose
 * name does not resolve for this client, or resolves to several servers.
 */
function addSurveyedServers(transfer: UploadTransfer, machines: readonly SurveyedServer[]): void {
  const { cluster, discovered } = transfer;
  const shared = sharedNames(transfer);
  for (const { address, machine, answered } of machines) {
    if (!answered || machine === null) continue;
    const peerName = discovered.get(machine as MachineId);
    if (peerName !== undefined) {
      if (shared.has(peerName) || cluster.candidates.get(peerName)?.length === 0)
        ensureServer(transfer, address).machine = machine as MachineId;
      continue;
    }
    if (!discoverServerAt(transfer, machine as MachineId, address)) return;
  }
}
