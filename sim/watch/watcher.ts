/**
 * Watchers are judges that know the script and the files of each server, and may look into a server. So they can ask for a cause:
 * they judge what must happen at least, where the judges of `oracle/` know what may happen at most.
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

/** A watcher has the handlers that it needs, and throws `Violation` from them. A server that lies is not watched. */
export type Watcher = Partial<{
  /** The process of a server or client begins. */
  started(host: Host): void;
  /** The process of a server is about to end. */
  ending(host: Host): void;
  /** A server was told of an event, and wants these effects. */
  stepped(host: Host, event: Event, effects: readonly Effect[]): void;
  /** A mark in the log of a server, before the watchers hear of its step. */
  said(host: Host, said: Said): void;
  /** About once a second, of a server that has read its disks. */
  looked(host: Host, state: NodeState): void;
  /** A client tells its user something. */
  reported(client: ClientSpec, report: Report): void;
  /** The faults are over, and each server has what it must. What is wrong with one of them then may take a while to end. */
  healed(host: Host, state: NodeState): Violation | null;
  /** The same where the servers also agree in everything, and are quiet. */
  rests(host: Host, state: NodeState): Violation | null;
}>;

/** `path`, `image` and `reason` are empty where the mark has none. */
export type Said = {
  readonly mark: string;
  readonly fields: TraceFields;
  readonly path: string;
  readonly image: string;
  readonly reason: string;
};

/** The cluster that is watched. */
export type Watched = {
  readonly script: Script;
  readonly world: World;
  readonly oracle: Oracle;
  readonly nodes: ReadonlyMap<string, NodeSpec>;
  readonly sites: ReadonlyMap<string, Site>;
  readonly clients: ReadonlyMap<string, ClientSpec>;
  readonly hostile: ReadonlySet<string>;
  readonly signedBy: (client: string) => Signed | null;
};

/** The verbs, and faults that are a verb with an option: another disk, a full one, the id of another machine, damaged messages. */
export type Cause = Verb["kind"] | "swap" | "full" | "clone" | "flip";

/** Whether the script has one of these for a host at any time; `*`: for any host. */
export type Has = (host: string, ...causes: readonly Cause[]) => boolean;

/** After these a disk may not have what its server has written. */
export const OF_DAMAGE: readonly Cause[] = ["fail", "lose", "rot", "edit", "remove", "swap", "put"];
/** After these a server may be unable to use or change what it has stored. A mount hides files, but damages none. */
export const OF_DISK: readonly Cause[] = [...OF_DAMAGE, "mount"];
/** After these a server may have heard what no server has said. */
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

/** Whether the script has no other verbs than these. */
export function hasOnly({ lines }: Script, kinds: readonly Verb["kind"][]): boolean {
  return lines.every(({ verb }) => kinds.includes(deedOf(verb).kind));
}

/** The images that a server has and fetches at a path. Another protocol has none. */
export function entryAt(
  state: Partial<NodeState> | null,
  path: string,
): Record<"committed" | "promised", string | null> {
  const at = path.lastIndexOf("/");
  const entry = state?.catalog?.bases.get(path.slice(0, at) as VPath)?.entries.get(path.slice(at + 1));
  return { committed: entry?.committed?.image ?? null, promised: entry?.promised?.image ?? null };
}

/** The clients that have signed an image for a path. */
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
  return (image === null ? null : oracle.readings.contentOf(path, image)) ?? new Map();
}

/** Whether the command after the swap fails for an image, each time that it runs. */
export function failsAfter(cluster: Watched, path: string, image: string | null): boolean {
  const entry = contentAt(cluster, path, image).get("number");
  const number = entry?.kind === "file" ? Number(utf8Decode(entry.bytes)) : NaN;
  return cluster.script.cluster.hooks?.after?.includes(number) === true;
}

/** Null where the server has none. */
export function pageAt(host: Host, path: string): unknown {
  const body = host.station.ear.page(path);
  return body === null ? null : JSON.parse(utf8Decode(body) ?? "null");
}
