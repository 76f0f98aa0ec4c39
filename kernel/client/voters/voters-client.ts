/**
 * The client state machine of `ciruela voters`, which reads or changes the voter list of a configured directory.
 *
 *   resolve -> poll -> match the names -> sign -> send -> poll until the list has changed and its voters are ready
 *
 * It uses one entry point at a time. It never connects to an address from a response, so a command reaches only the
 * cluster that the user named.
 *
 * The names are bound to machines at the first signature, but every signature derives the list from the latest response.
 * A retry therefore does not undo a concurrent change.
 */
import { DEFAULT_LIMITS } from "../../boundary/config.ts";
import type { Effect } from "../../boundary/effect.ts";
import type { Event } from "../../boundary/event.ts";
import {
  type PendingOperations,
  registerOperation,
  takeOperation,
} from "../../boundary/pending-operations.ts";
import { MAY_NOT_READ } from "../../boundary/security-mode.ts";
import type { Features } from "../../core/features/feature.ts";
import {
  type Address,
  type ConnId,
  type MachineId,
  type MonoMs,
  type Now,
  parseMachineId,
  type VPath,
} from "../../core/model/ids.ts";
import { majorityOf, VOTERS_MAX } from "../../core/model/votes.ts";
import { decodeFrame } from "../../core/wire/messages/frame-codec.ts";
import {
  COMMAND_SIGNATURES_MAX,
  type PolledServer,
  type VotersCommand,
  type VotersRefusal,
} from "../../core/wire/messages/membership-types.ts";
import { isTransientError } from "../../core/wire/messages/message-types.ts";
import {
  completeRpcRequest,
  type ConnectionTable,
  connectionTo,
  connSupports,
  createConnectionTable,
  expireRpcRequests,
  handleConnClosed,
  handleConnOpened,
  hasOutstandingRequests,
  isConnOpen,
  sendRpcRequest,
} from "../../rpc/connections.ts";
import { votersPayload } from "../../signatures/payload.ts";
import { selectServers, type VotersView } from "./server-selection.ts";

export type { PolledServer, VotersView };

export type VotersConfig = {
  /** The configured directory, as `/KEY`. */
  readonly path: VPath;
  readonly entryPoints: readonly string[];
  readonly action: "list" | VotersCommand["action"];
  /** The names of the servers to add and to remove. For `init` and `reset`, `add` is the whole list. */
  readonly add: readonly string[];
  readonly remove: readonly string[];
  readonly deadlineMs: number;
  readonly features: Features;
};

export type VotersFailure = {
  readonly code:
    | VotersRefusal["code"]
    | "unreachable"
    | "older_server"
    | "may_not_read"
    | "not_served"
    | "server_error"
    | "unknown_server"
    | "ambiguous_server"
    | "deadline"
    | "stopped";
  /** The name that did not match, or the entry point that failed. */
  readonly subject?: string;
  /** The choices for that name, or the servers that are not ready. */
  readonly servers?: readonly PolledServer[];
};

export type VotersResult = {
  /** Null if the command succeeded. */
  readonly failure: VotersFailure | null;
  /** The latest response. */
  readonly view: VotersView | null;
  /** Whether this command changed the list. Null if a server may have started a change that has not taken effect. */
  readonly isChanged: boolean | null;
};

type Selection = { readonly add: MachineId[]; readonly remove: (MachineId | null)[] };
type Operation =
  | { readonly kind: "resolve"; readonly name: string }
  | {
      readonly kind: "sign";
      readonly conn: ConnId | null;
      readonly command: Omit<VotersCommand, "signatures">;
    };

export type VotersState = PendingOperations<Operation> & {
  readonly config: VotersConfig;
  /** A request's tag is true if it carries a command. */
  readonly links: ConnectionTable<boolean>;
  readonly addresses: Map<string, readonly Address[]>;
  readonly deadline: MonoMs;
  /** The number of failovers, which selects the current entry point. */
  failovers: number;
  conn: ConnId | null;
  view: VotersView | null;
  /** The selected machines and the cluster ID at the first signature. */
  signed: (Selection & { readonly cluster: string | null }) | null;
  /** The number of commands that were sent and not refused. */
  commands: number;
  isListAsWanted: boolean;
  /** The latest reason for waiting, and the end of the grace period for a reason that may be permanent. */
  obstacle: VotersFailure | null;
  graceUntil: number | null;
  pollAt: number;
  signAt: number;
  tickAt: MonoMs;
  result: VotersResult | null;
};

const POLL_INTERVAL_MS = 200;
const SIGN_INTERVAL_MS = 2_000;
/** How long a server that has just started or has just been listed may look absent. */
const GRACE_MS = 10_000;
/** The server may have to finish a running poll before it starts ours. */
const RESPONSE_TIMEOUT_MS = 2.5 * DEFAULT_LIMITS.requestMs;

const FAILURE_BY_ERROR = new Map<string, VotersFailure["code"]>([
  [MAY_NOT_READ, "may_not_read"],
  ["no_config", "not_served"],
  ["unknown_message", "older_server"],
]);

export function createVotersClient(config: VotersConfig, now: Now): VotersState {
  return {
    config,
    links: createConnectionTable({ ...DEFAULT_LIMITS, retryMsMax: SIGN_INTERVAL_MS }, config.features),
    addresses: new Map(),
    deadline: (now.mono + config.deadlineMs) as MonoMs,
    nextOp: 1,
    waiting: new Map(),
    failovers: 0,
    conn: null,
    view: null,
    signed: null,
    commands: 0,
    isListAsWanted: false,
    obstacle: null,
    graceUntil: null,
    pollAt: now.mono,
    signAt: now.mono,
    tickAt: now.mono,
    result: null,
  };
}

export function wakeAt(state: VotersState): MonoMs {
  return state.tickAt;
}

export function step(state: VotersState, event: Event, now: Now): readonly Effect[] {
  const out: Effect[] = [];
  if (state.result === null) handle(state, event, now, out);
  if (state.result === null) plan(state, now, out);
  return out;
}

function handle(state: VotersState, event: Event, now: Now, out: Effect[]): void {
  switch (event.kind) {
    case "wake":
      state.tickAt = (now.mono + POLL_INTERVAL_MS) as MonoMs;
      if (now.mono >= state.deadline)
        return finish(
          state,
          state.obstacle ?? { code: state.view === null ? "unreachable" : "deadline" },
          out,
        );
      if (expireRpcRequests(state.links, now.mono).length > 0) failOver(state, "unreachable", now, out);
      return;
    case "resolved": {
      const pending = takeOperation(state, event.op);
      if (pending?.kind === "resolve") state.addresses.set(pending.name, event.addresses);
      return;
    }
    case "conn_open":
      handleConnOpened(state.links, event, now.mono, out);
      if (event.conn === state.conn && !connSupports(state.links, event.conn, "membership"))
        failOver(state, "older_server", now, out);
      return;
    case "conn_closed":
      if (event.conn === state.conn) failOver(state, "unreachable", now, []);
      return;
    case "frame":
      return handleFrame(state, event.conn, event.bytes, now, out);
    case "signed": {
      const pending = takeOperation(state, event.op);
      if (pending?.kind !== "sign" || pending.conn !== state.conn) return;
      const signatures = (event.signatures[0] ?? []).slice(0, COMMAND_SIGNATURES_MAX);
      state.commands += 1;
      return sendRequest(state, { ...pending.command, signatures }, now, out);
    }
    case "stop":
      return finish(state, { code: "stopped" }, out);
    default:
      return;
  }
}

function plan(state: VotersState, now: Now, out: Effect[]): void {
  const { config, links, addresses } = state;
  for (const name of [...config.entryPoints, ...config.add, ...config.remove]) {
    if (addresses.has(name) || parseMachineId(name) !== null) continue;
    addresses.set(name, []);
    out.push({ kind: "resolve", op: registerOperation(state, { kind: "resolve", name }), name });
  }
  if (state.waiting.size > 0 || hasOutstandingRequests(links) || now.mono < state.pollAt) return;
  const entries = entryAddressesOf(state);
  const address = entries[state.failovers % entries.length];
  if (address === undefined || (state.view === null && state.failovers >= entries.length))
    return finish(state, state.obstacle ?? { code: "unreachable" }, out);
  state.conn ??= connectionTo(links, address, now.mono, out);
  sendRequest(state, null, now, out);
}

function entryAddressesOf({ config, addresses }: VotersState): readonly Address[] {
  return [...new Set(config.entryPoints.flatMap((name) => addresses.get(name) ?? []))];
}

function sendRequest(state: VotersState, command: VotersCommand | null, now: Now, out: Effect[]): void {
  const { links, conn, config } = state;
  if (conn === null || !isConnOpen(links, conn)) return;
  const withPeers = command !== null || state.signed === null;
  const request = { type: "Voters", path: config.path, withPeers, command, keepsMode: true } as const;
  sendRpcRequest(links, conn, request, (now.mono + RESPONSE_TIMEOUT_MS) as MonoMs, command !== null, out);
}

/** Moves on to the next entry point. A `code` is recorded unless a more specific obstacle is known. */
function failOver(state: VotersState, code: VotersFailure["code"] | null, now: Now, out: Effect[]): void {
  const { conn, links } = state;
  if (conn === null) return;
  if (code !== null && (state.obstacle === null || state.obstacle.code === "unreachable"))
    state.obstacle = { code, subject: links.conns.get(conn)?.address ?? "" };
  out.push({ kind: "close", conn });
  handleConnClosed(links, conn, now.mono);
  state.conn = null;
  state.failovers += 1;
}

function handleFrame(state: VotersState, conn: ConnId, bytes: Uint8Array, now: Now, out: Effect[]): void {
  const decoded = decodeFrame(bytes);
  const address = state.links.conns.get(conn)?.address;
  if (address === undefined || !decoded.ok || decoded.message.kind !== "response") return;
  const { id, response } = decoded.message;
  const isCommand = completeRpcRequest(state.links, conn, id);
  if (isCommand === null) return;
  state.pollAt = now.mono + POLL_INTERVAL_MS;
  if (isCommand) state.signAt = now.mono + SIGN_INTERVAL_MS;
  if (response.type !== "Voters") {
    const text = response.type === "Error" ? response.text : "";
    if (!isTransientError(text)) failOver(state, FAILURE_BY_ERROR.get(text) ?? "server_error", now, out);
    return;
  }
  const { action } = state.config;
  state.view = { ...response, address };
  if (action === "list") return finish(state, null, out);
  if (isCommand && response.refusal !== null) state.commands -= 1;
  else if (isCommand || state.obstacle?.code === "unreachable") state.obstacle = null;
  const obstacle = advanceChange(state, action, state.view, now, out);
  if (obstacle !== null) handleObstacle(state, obstacle, now, out);
}

/** Takes the next step towards the wanted list, or returns the obstacle. */
function advanceChange(
  state: VotersState,
  action: VotersCommand["action"],
  view: VotersView,
  now: Now,
  out: Effect[],
): VotersFailure | null {
  const { voters, refusal, epochId, challenge, cluster } = view;
  if (action === "change" && !view.isGuarded) return { code: "not_initialised" };
  const selection = state.signed ?? matchNames(state, view);
  if ("code" in selection) return selection;
  const current = voters.map(({ machine }) => machine);
  const kept = action === "change" ? current.filter((machine) => !selection.remove.includes(machine)) : [];
  const machines = [...new Set([...kept, ...selection.add])].filter((machine) => machine !== null);
  if (machines.length === 0 || machines.length > VOTERS_MAX) return { code: "invalid_list" };
  const isSeated = (machine: MachineId): boolean => current.includes(machine);
  // After a reset, an automatic list may have grown or replaced a voter already.
  const hasMembers =
    action === "reset" && view.mode === "automatic"
      ? machines.some(isSeated)
      : machines.length === current.length && machines.every(isSeated);
  state.isListAsWanted =
    view.isGuarded &&
    !(action === "init" && view.isProvisional) &&
    hasMembers &&
    (action !== "reset" || (state.commands > 0 && cluster !== state.signed?.cluster));
  if (state.isListAsWanted) {
    const servers = voters.filter((voter) => voter.state !== "ready");
    const awaitsNewVoter = servers.some(({ machine }) => machine !== null && selection.add.includes(machine));
    if (awaitsNewVoter || voters.length - servers.length < majorityOf(voters.length))
      return { code: "server_not_ready", servers };
    finish(state, null, out);
  } else if (refusal !== null) {
    const servers = [...voters, ...view.peers].filter(
      ({ machine }) => machine !== null && machine === refusal.machine,
    );
    return { code: refusal.code, servers };
  } else if (now.mono >= state.signAt) {
    state.signed ??= { ...selection, cluster };
    const command = { action, epochId, challenge, machines };
    const op = registerOperation(state, { kind: "sign", conn: state.conn, command });
    out.push({
      kind: "sign",
      op,
      timestamp: now.wall,
      payloads: [votersPayload(state.config.path, command)],
    });
  }
  return null;
}

function matchNames({ config, addresses }: VotersState, view: VotersView): Selection | VotersFailure {
  const selection: Selection = { add: [], remove: [] };
  const { voters, peers } = view;
  for (const subject of config.add) {
    const servers = selectServers(view, subject, addresses.get(subject) ?? [], "add");
    const [server] = servers;
    if (server === undefined) return { code: "unknown_server", subject, servers: [...voters, ...peers] };
    if (servers.length > 1) return { code: "ambiguous_server", subject, servers };
    if (server.machine === null || server.state === "unreachable")
      return { code: "server_not_ready", servers };
    selection.add.push(server.machine);
  }
  const isAdded = selection.add.every((added) => voters.some(({ machine }) => machine === added));
  for (const subject of config.remove) {
    const servers = selectServers(view, subject, addresses.get(subject) ?? [], "remove");
    const [server] = servers;
    if (servers.length > 1) return { code: "ambiguous_server", subject, servers };
    // A known server without a seat means that the command is being repeated. An unknown name may be mistyped.
    const isKnown = server !== undefined || parseMachineId(subject) !== null;
    if (server !== undefined && voters.includes(server)) selection.remove.push(server.machine);
    else if (!isKnown || !isAdded) return { code: "unknown_server", subject, servers: voters };
  }
  return selection;
}

/** Waits for a server that is making progress, retries briefly if one is absent, and otherwise fails. */
function handleObstacle(state: VotersState, obstacle: VotersFailure, now: Now, out: Effect[]): void {
  const { code, servers = [] } = obstacle;
  state.obstacle = obstacle;
  const hasServer = (...states: readonly PolledServer["state"][]): boolean =>
    code === "server_not_ready" && servers.some((server) => states.includes(server.state));
  if (code === "outdated") state.signAt = now.mono;
  if (code === "outdated" || hasServer("fetching", "joining")) {
    state.graceUntil = null;
    return;
  }
  const mayPass =
    state.isListAsWanted ||
    code === "no_majority" ||
    code === "no_new_majority" ||
    (code === "server_not_ready" && !hasServer("not_served", "other_cluster", "older_server"));
  state.graceUntil ??= now.mono + GRACE_MS;
  if (!mayPass || (state.commands === 0 && now.mono >= state.graceUntil)) return finish(state, obstacle, out);
  // This entry point may be on the wrong side of a partition.
  if (state.signed !== null && entryAddressesOf(state).length > 1) failOver(state, null, now, out);
}

function finish(state: VotersState, failure: VotersFailure | null, out: Effect[]): void {
  const isChanged = state.commands > 0 && (state.isListAsWanted ? true : null);
  state.result = { failure, view: state.view, isChanged };
  if (state.conn !== null) out.push({ kind: "close", conn: state.conn });
  out.push({ kind: "stopped" });
}
