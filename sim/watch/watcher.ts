/**
 * The interface and shared helpers of the white-box checkers, which can see the script, each server's configuration and
 * its internal state.
 *
 * Black-box checkers verify that nothing forbidden happens. White-box checkers also verify that required actions do
 * happen, and that each reported failure has a cause.
 */
import type { VPath } from "../../kernel/ids.ts";
import type { Effect } from "../../kernel/effect.ts";
import type { Event } from "../../kernel/event.ts";
import type { TraceFields } from "../../kernel/log-events.ts";
import type { NodeState } from "../../kernel/node.ts";
import type { Report } from "../../kernel/report.ts";
import { utf8Decode } from "../../kernel/text.ts";
import type { Content } from "../disk/content.ts";
import type { Signed } from "../oracle/ledger.ts";
import type { Oracle, Site, Violation } from "../oracle/oracle.ts";
import type { ClientSpec, NodeSpec } from "../run/participants.ts";
import { deedOf, type Script, type Verb } from "../script/script.ts";
import type { Host } from "../world/host-types.ts";
import type { World } from "../world/world.ts";

/**
 * A white-box checker implements the handlers that it needs, and throws `Violation` from them. Byzantine servers are
 * not checked.
 */
export type Watcher = Partial<{
  /** Called when a server or client process starts. */
  started(host: Host): void;
  /** Called just before a server process exits. */
  ending(host: Host): void;
  /** Called after a server has handled an event and returned its effects. */
  stepped(host: Host, event: Event, effects: readonly Effect[]): void;
  /** Called for each trace event that a server logs, before `stepped` is called for the same step. */
  said(host: Host, said: Said): void;
  /** Called about once a second for each server that has finished recovery. */
  polled(host: Host, state: NodeState): void;
  /** Called for each report that a client makes to its user. */
  reported(client: ClientSpec, report: Report): void;
  /**
   * Called after the faults have ended and the servers have converged. A returned violation fails the run only if it
   * persists.
   */
  healed(host: Host, state: NodeState): Violation | null;
  /** Like `healed`, but called only once the cluster is also quiescent. */
  rests(host: Host, state: NodeState): Violation | null;
}>;

/** A trace event. `path`, `image` and `reason` are copied from `fields`, and are empty if it does not have them. */
export type Said = {
  readonly mark: string;
  readonly fields: TraceFields;
  readonly path: string;
  readonly image: string;
  readonly reason: string;
};

/** The parts of the cluster that white-box checkers can inspect. */
export type Watched = {
  readonly script: Script;
  readonly world: World;
  readonly oracle: Oracle;
  readonly nodes: ReadonlyMap<string, NodeSpec>;
  readonly checkedServers: ReadonlyMap<string, Site>;
  readonly clients: ReadonlyMap<string, ClientSpec>;
  readonly hostile: ReadonlySet<string>;
  readonly signedBy: (client: string) => Signed | null;
};

/**
 * A script verb, or a special case of one: a replaced disk (`swap`), a full disk, a cloned machine ID, or corrupted
 * messages (`flip`).
 */
export type Cause = Verb["kind"] | "swap" | "full" | "clone" | "flip";

/**
 * Returns true if the script contains any of these causes for the host, at any time. The host `*` matches every host.
 */
export type Has = (host: string, ...causes: readonly Cause[]) => boolean;

/** Faults after which a disk may no longer hold the data that the server wrote. */
export const OF_DAMAGE: readonly Cause[] = ["fail", "lose", "rot", "edit", "remove", "swap", "put"];
/**
 * Faults after which a server may be unable to use or change its stored data. A mount hides files, but damages none.
 */
export const OF_DISK: readonly Cause[] = [...OF_DAMAGE, "mount"];
/** Faults after which a server may receive messages that no honest server sent. */
export const OF_LIES: readonly Cause[] = ["betray", "flip"];

export function causesIn({ lines }: Script): Has {
  const hosts = new Map<Cause, Set<string>>();
  for (const deed of lines.map(({ verb }) => deedOf(verb))) {
    const host = "host" in deed ? deed.host : "*";
    for (const cause of [deed.kind, ...specialOf(deed)])
      hosts.set(cause, (hosts.get(cause) ?? new Set()).add(host));
  }
  return (host, ...causes) =>
    causes.some((cause) => {
      const met = hosts.get(cause);
      return met !== undefined && (host === "*" || met.has(host) || met.has("*"));
    });
}

function specialOf(deed: Verb): readonly Cause[] {
  if (deed.kind === "crash") return ["weak", "ordered", "kept"].includes(deed.disk) ? [] : ["swap"];
  if (deed.kind === "join" || deed.kind === "start") return deed.machine === null ? [] : ["clone"];
  if (deed.kind === "fail") return deed.code === "no_space" ? ["full"] : [];
  if (deed.kind === "link") return deed.flip === undefined && deed.corrupt === undefined ? [] : ["flip"];
  return [];
}

/** Returns true if the script uses only these verbs. */
export function hasOnly({ lines }: Script, kinds: readonly Verb["kind"][]): boolean {
  return lines.every(({ verb }) => kinds.includes(deedOf(verb).kind));
}

/** Returns the committed and pending images at a path in a server's catalog. Both are null for a custom protocol. */
export function entryAt(
  state: Partial<NodeState> | null,
  path: string,
): Record<"committed" | "promised", string | null> {
  const at = path.lastIndexOf("/");
  const entry = state?.catalog?.bases.get(path.slice(0, at) as VPath)?.entries.get(path.slice(at + 1));
  return { committed: entry?.committed?.image ?? null, promised: entry?.pending?.image ?? null };
}

/** Returns the clients that have signed this image for the path. */
export function signersOf(
  { clients, signedBy }: Watched,
  path: string,
  image: string,
): readonly ClientSpec[] {
  return [...clients.values()].filter(
    ({ name, upload }) => upload.path === path && signedBy(name)?.image === image,
  );
}

export function contentAt({ oracle }: Watched, path: string, image: string | null): Content {
  return (image === null ? null : oracle.clientReads.contentOf(path, image)) ?? new Map();
}

/** Returns true if the script makes the `after` hook always fail for this image. */
export function failsAfter(cluster: Watched, path: string, image: string | null): boolean {
  const entry = contentAt(cluster, path, image).get("number");
  const number = entry?.kind === "file" ? Number(utf8Decode(entry.bytes)) : NaN;
  return cluster.script.cluster.hooks?.after?.includes(number) === true;
}

/** Reads and parses a server's status endpoint. Returns null if the server does not serve it. */
export function pageAt(host: Host, path: string): unknown {
  const body = host.station.handler.page(path);
  return body === null ? null : JSON.parse(utf8Decode(body) ?? "null");
}
