/**
 * The interface and shared helpers of the white-box checkers, which can see the script, each server's configuration and
 * its internal state.
 *
 * Black-box checkers verify that nothing forbidden happens. White-box checkers also verify that required actions do
 * happen, and that each reported failure has a cause.
 */
import type { Limits } from "../../../kernel/boundary/config.ts";
import type { VPath } from "../../../kernel/core/model/ids.ts";
import type { NodeState } from "../../../kernel/server/dispatch/step.ts";
import type { UploaderReport } from "../../../kernel/boundary/upload-events.ts";
import type { DiskRequest } from "../../../kernel/storage/disk-requests.ts";
import type { FsCall } from "../../../kernel/storage/io/syscall-types.ts";
import { utf8Decode } from "../../../kernel/core/base/text.ts";
import type { Content } from "../../world/disk/content/generated-trees.ts";
import type { LoggedTraceEvent, DecodedStep } from "../dispatch.ts";
import type { LedgerVersion } from "../black-box/upload-ledger.ts";
import type { Oracle } from "../black-box/oracle.ts";
import type { ClientSpec, NodeSpec } from "../../runner/protocols/protocol-interface.ts";
import { actionOfVerb, type Script, type Verb, actionsOf } from "../../scenarios/script/script.ts";
import type { Host } from "../../world/hosts/host-types.ts";
import type { World } from "../../world/hosts/world.ts";
import type { CheckedServer } from "../black-box/storage/published-trees.ts";
import { Violation } from "../violation.ts";
import { contentNumberOf } from "../black-box/releases/hook-execution.ts";

/**
 * A white-box checker implements the handlers that it needs, and throws `Violation` from them. Byzantine servers are
 * not checked.
 */
export type WhiteBoxChecker = Partial<{
  /** Called when a server or client process starts. */
  onStart(host: Host): void;
  /** Called just before a server process exits. */
  onExit(host: Host): void;
  /** Called after a server has handled an event and returned its effects. */
  onStep(host: Host, step: DecodedStep): void;
  /** Like `onStep`, for a client of any kind. */
  onClientStep(host: Host, step: DecodedStep): void;
  /** Called after each file-system call of a server or client. */
  onFsCall(host: Host, call: FsCall, request: DiskRequest["kind"]): void;
  /** Called for each trace event that a server logs, before `onStep` is called for the same step. */
  onTraceEvent(host: Host, event: LoggedTraceEvent): void;
  /** Called about once a second for each server that has finished recovery. */
  onPoll(host: Host, state: NodeState): void;
  /** Called for each report that a client makes to its user. */
  onClientReport(client: ClientSpec, report: UploaderReport): void;
  /**
   * Called after the faults have ended and the servers have converged. A returned violation fails the run only if it
   * persists.
   */
  checkConverged(host: Host, state: NodeState): Violation | null;
  /** Like `checkConverged`, but called only once the cluster is also quiescent. */
  checkQuiescent(host: Host, state: NodeState): Violation | null;
}>;

/** The parts of the cluster that white-box checkers can inspect. */
export type InspectedCluster = {
  readonly script: Script;
  /** The kernel limits, which are the same on all servers. */
  readonly limits: Limits;
  readonly world: World;
  readonly oracle: Oracle;
  readonly nodes: ReadonlyMap<string, NodeSpec>;
  readonly checkedServers: ReadonlyMap<string, CheckedServer>;
  readonly clients: ReadonlyMap<string, ClientSpec>;
  readonly hostile: ReadonlySet<string>;
  /** Returns the version that a client has signed, or null if it has not signed yet. */
  readonly signedBy: (client: string) => LedgerVersion | null;
  /** Returns true once the faults have ended. */
  readonly isHealed: () => boolean;
};

/**
 * A script verb, or a special case of one: a replaced disk (`swap`), a full disk, a cloned machine ID, or corrupted
 * messages (`flip`).
 */
export type FaultCause = Verb["kind"] | "swap" | "full" | "clone" | "flip";

/**
 * Returns true if the script contains any of these causes for the host, at any time. The host `*` matches every host.
 */
export type HasFault = (host: string, ...causes: readonly FaultCause[]) => boolean;

/** Faults after which a disk may no longer hold the data that the server wrote. */
export const DISK_DAMAGE_CAUSES: readonly FaultCause[] = [
  "fail",
  "lose",
  "rot",
  "edit",
  "remove",
  "swap",
  "put",
];
/**
 * Faults after which a server may be unable to use or change its stored data. A mount hides files, but damages none.
 */
export const DISK_FAULT_CAUSES: readonly FaultCause[] = [...DISK_DAMAGE_CAUSES, "mount"];
/** Faults after which a server may receive messages that no honest server sent. */
export const FALSE_MESSAGE_CAUSES: readonly FaultCause[] = ["betray", "flip"];

export function indexFaultCauses(script: Script): HasFault {
  const hosts = new Map<FaultCause, Set<string>>();
  for (const action of actionsOf(script)) {
    const host = "host" in action ? action.host : "*";
    for (const cause of [action.kind, ...specialCausesOf(action)])
      hosts.set(cause, (hosts.get(cause) ?? new Set()).add(host));
  }
  return (host, ...causes) =>
    causes.some((cause) => {
      const affected = hosts.get(cause);
      return affected !== undefined && (host === "*" || affected.has(host) || affected.has("*"));
    });
}

function specialCausesOf(action: Verb): readonly FaultCause[] {
  if (action.kind === "crash") return ["weak", "ordered", "kept"].includes(action.disk) ? [] : ["swap"];
  if (action.kind === "join" || action.kind === "start") return action.machine === null ? [] : ["clone"];
  if (action.kind === "fail") return action.code === "no_space" ? ["full"] : [];
  if (action.kind === "link")
    return action.flip === undefined && action.corrupt === undefined ? [] : ["flip"];
  return [];
}

/** Returns true if the script uses only these verbs. */
export function usesOnlyVerbs({ lines }: Script, kinds: readonly Verb["kind"][]): boolean {
  return lines.every(({ verb }) => kinds.includes(actionOfVerb(verb).kind));
}

/** Returns a path's committed image with its timestamp, and its pending image. A custom protocol has neither. */
export function versionsAt(
  host: Host | undefined,
  path: string,
): Record<"committed" | "promised", string | null> & { readonly timestamp: number } {
  const state: Partial<NodeState> | null = host?.inspect() ?? null;
  const at = path.lastIndexOf("/");
  const entry = state?.catalog?.bases.get(path.slice(0, at) as VPath)?.entries.get(path.slice(at + 1));
  const { image: committed = null, timestamp = -Infinity } = entry?.committed ?? {};
  return { committed, promised: entry?.pending?.image ?? null, timestamp };
}

/** Returns the committed image at a path, or null if there is none. */
export function committedImageAt(
  { world }: Pick<InspectedCluster, "world">,
  host: string,
  path: string,
): string | null {
  return versionsAt(world.host(host), path).committed;
}

/** Returns true if the image is a server's current or retained version of the path. */
export function holdsImage(host: Host | undefined, path: string, image: string): boolean {
  const state: Partial<NodeState> | null = host?.inspect() ?? null;
  const retained = state?.history?.retained.get(path as VPath) ?? [];
  return (
    versionsAt(host, path).committed === image || retained.some(({ version }) => version.image === image)
  );
}

/** Returns the subjects of the problems on a server's status page. */
export function problemsAt(host: Host | undefined): readonly string[] {
  const page = readStatusPage(host, "/status/") as { problems?: readonly { about: string }[] } | null;
  return page?.problems?.map(({ about }) => about) ?? [];
}

/** Returns the clients that have signed this image for the path. */
export function signersOf(
  { clients, signedBy }: InspectedCluster,
  path: string,
  image: string,
): readonly ClientSpec[] {
  return [...clients.values()].filter(
    ({ name, upload }) => upload.path === path && signedBy(name)?.image === image,
  );
}

export function contentAt({ oracle }: InspectedCluster, path: string, image: string | null): Content {
  return (image === null ? null : oracle.ledger.contentOf(path, image)) ?? new Map();
}

/** Returns true if the script makes the `after` hook always fail for this image. */
export function afterHookFails(cluster: InspectedCluster, path: string, image: string | null): boolean {
  const number = contentNumberOf(contentAt(cluster, path, image));
  return cluster.script.cluster.hooks?.after?.includes(number) === true;
}

/** Reads and parses a server's status endpoint. Returns null if the server does not serve it. */
export function readStatusPage(host: Host | undefined, path: string): unknown {
  const body = host?.station.handler.page(path) ?? null;
  return body === null ? null : JSON.parse(utf8Decode(body) ?? "null");
}

/** Returns the server's state, or null unless it has finished recovery and is not stopping. */
export function runningStateOf(host: Host): NodeState | null {
  const state: Partial<NodeState> | null = host.inspect();
  return state?.runtime?.phase === "running" ? (state as NodeState) : null;
}
