/**
 * Serves `ciruela voters`: verifies a command's signature, checks it against a fresh poll, and reports that poll.
 *
 * The server keeps no state for a command that it has started. The client observes the list, and repeats the command.
 */
import { directoryAt } from "../../../boundary/config.ts";
import { registerOperation } from "../../../boundary/pending-operations.ts";
import { fromHex } from "../../../core/base/text.ts";
import type { MachineId } from "../../../core/model/ids.ts";
import { unlessDissolved } from "../../../core/model/votes.ts";
import { ENTRIES_MAX } from "../../../core/wire/limits.ts";
import type {
  PolledServer,
  VotersCommand,
  VotersRefusal,
} from "../../../core/wire/messages/membership-types.ts";
import { votersPayload } from "../../../signatures/payload.ts";
import type { NodeState } from "../../state/node-state.ts";
import {
  type DirectoryVotes,
  type Inquiry,
  type Round,
  schedulePollForClient,
} from "../../state/replication/votes.ts";
import { authorisedKeysFor } from "../../cluster/auth/authorised-keys.ts";
import { sendErrorResponse, sendResponse } from "../serving/send-response.ts";
import { type EpochChange, mayTakeSeat, seatOf, seatsFor } from "./epoch-plan.ts";
import { isAmong } from "./epoch-order.ts";
import {
  isAvailable,
  isMajority,
  type PollSummary,
  type ServerSummary,
  isProvisional,
  asSeenByClients,
} from "./poll-summary.ts";
import { randomVoteId } from "./rounds.ts";
import { isSameList, isUnusedPair, voterListOf } from "./voter-list.ts";

/** Verifies the signatures of new commands, and makes sure that a poll follows every request. */
export function advanceInquiries(node: NodeState, directory: DirectoryVotes): void {
  for (const inquiry of directory.inquiries.splice(0)) {
    const { command } = inquiry.request;
    if (command !== null && inquiry.isAuthorised === null) verifyCommand(node, directory, inquiry, command);
    else directory.inquiries.push(inquiry);
  }
  if (directory.inquiries.length > 0 && directory.task === null) schedulePollForClient(node, directory);
}

export function failInquiries(node: NodeState, directory: DirectoryVotes, code: string): void {
  for (const { requester } of directory.inquiries.splice(0)) sendErrorResponse(node, requester, code);
}

function verifyCommand(
  node: NodeState,
  { key, inquiries }: DirectoryVotes,
  inquiry: Inquiry,
  command: VotersCommand,
): void {
  const { path } = inquiry.request;
  const configured = directoryAt(node.config, path);
  const upload = { sender: { kind: "client" }, version: { timestamp: node.now.wall } } as const;
  const masterKeys =
    configured === undefined
      ? []
      : authorisedKeysFor(node.auth.keys, { ...configured, uploadKeys: [] }, upload, node.now);
  const payload = votersPayload(path, command);
  const checks = command.signatures.flatMap((signature) =>
    masterKeys.map((each) => ({ payload, signature, publicKey: fromHex(each) })),
  );
  if (checks.length === 0) return void inquiries.push({ ...inquiry, isAuthorised: false });
  const op = registerOperation(node.runtime.operations, { kind: "verify_command", key, inquiry });
  node.effects.push({ kind: "verify", op, checks });
}

/** Responds to the requests that preceded the poll. Returns the change that one of them commands, if any. */
export function answerInquiries(
  node: NodeState,
  directory: DirectoryVotes,
  round: Round,
  poll: PollSummary,
): EpochChange | null {
  const { epoch, mode } = poll;
  const list = unlessDissolved(epoch);
  const due = directory.inquiries.filter(({ firstRound }) => firstRound <= round.id);
  directory.inquiries = directory.inquiries.filter(({ firstRound }) => firstRound > round.id);
  let change: EpochChange | null = null;
  for (const {
    requester,
    request: { command, keepsMode },
    isAuthorised,
  } of due) {
    const result =
      command === null ? null : takeCommand(directory, poll, command, isAuthorised === true, keepsMode);
    if (result !== null && "kind" in result) change = result;
    directory.challenge ??= randomVoteId(node);
    sendResponse(node, requester, {
      type: "Voters",
      machine: poll.self,
      challenge: directory.challenge,
      cluster: list?.cluster ?? null,
      epoch: list?.number ?? 0,
      epochId: epoch?.id ?? null,
      mode,
      isGuarded: isGuarded(poll),
      isProvisional: isProvisional(poll),
      voters: poll.voters.map((voter) => rowOf(asSeenByClients(voter), command !== null)),
      peers: poll.peers.slice(0, ENTRIES_MAX).map((peer) => rowOf(peer, true)),
      refusal: result !== null && "code" in result ? result : null,
    });
  }
  return change;
}

/** An older release can vote, so its age is shown only where it prevents a command. */
function rowOf(server: ServerSummary, needsFeature: boolean): PolledServer {
  const { machine, name, hostname, address, state } = server;
  return {
    machine,
    name,
    hostname,
    address,
    state: needsFeature && isOlderRelease(server) ? "older_server" : state,
  };
}

export function isOlderRelease({ response, status }: ServerSummary): boolean {
  return response !== null && status === null;
}

function isGuarded({ epoch, mode }: PollSummary): boolean {
  return unlessDissolved(epoch) !== null && !isUnusedPair(epoch, mode);
}

function refusal(code: VotersRefusal["code"], machine: MachineId | null = null): VotersRefusal {
  return { code, machine };
}

/** Uses up the challenge, so that not even a refused command can be replayed later. */
function takeCommand(
  directory: DirectoryVotes,
  poll: PollSummary,
  command: VotersCommand,
  isAuthorised: boolean,
  keepsMode: boolean,
): EpochChange | VotersRefusal {
  if (!isAuthorised) return refusal("not_master_key");
  if (command.challenge !== directory.challenge || command.epochId !== (poll.epoch?.id ?? null))
    return refusal("outdated");
  directory.challenge = null;
  return planCommand(poll, command, keepsMode);
}

function planCommand(
  poll: PollSummary,
  { action, machines }: VotersCommand,
  keepsMode: boolean,
): EpochChange | VotersRefusal {
  const { epoch, voters, peers, duplicates, voterCount = 0 } = poll;
  if (machines.length === 0 || new Set(machines).size < machines.length) return refusal("invalid_list");
  if (action === "init" && isGuarded(poll) && !isProvisional(poll)) return refusal("already_initialised");
  if (action === "change" && !isGuarded(poll)) return refusal("not_initialised");
  const servers: ServerSummary[] = [];
  for (const machine of machines) {
    const server = [...peers, ...voters].find((each) => each.machine === machine);
    if (server === undefined || isOlderRelease(server)) return refusal("server_not_ready", machine);
    servers.push(server);
    if (action === "change" && isAmong(voters, server)) continue;
    if (duplicates.has(machine)) return refusal("duplicate_machine_id", machine);
    const isReady = action === "reset" ? server.response?.isListed === true : mayTakeSeat(poll, server);
    if (!isReady) return refusal("server_not_ready", machine);
  }
  if (action === "reset") {
    const staysAutomatic = keepsMode && isGuarded(poll) && epoch?.isManual === false;
    return { kind: "reset", members: servers.map(seatOf), isManual: !staysAutomatic };
  }
  if (poll.mode === "pinned" && !isSameList(voterListOf(servers), voterListOf(poll.configured)))
    return refusal("pinned");
  if (unlessDissolved(epoch) === null)
    return { kind: "forced", members: servers.map(seatOf), isManual: true };
  if (servers.length < Math.min(voters.length, voterCount)) return refusal("below_voter_count");
  if (!isMajority(voters, isAvailable)) return refusal("no_majority");
  if (!isMajority(servers, (server) => mayTakeSeat(poll, server))) return refusal("no_new_majority");
  return { kind: "successor", members: seatsFor(poll, servers), isManual: true };
}
