/**
 * What a judge can be told. A judge has the handlers that it needs, throws `Violation` from any of them, and stands once in the
 * list of `oracle.ts`. Times are virtual microseconds.
 */
import type { Effect } from "../../kernel/effect.ts";
import type { Event } from "../../kernel/event.ts";
import type { TraceFields } from "../../kernel/log-events.ts";
import type { FsCall } from "../../kernel/storage/call.ts";
import type { DiskRequest } from "../../kernel/storage/request.ts";
import type { Site } from "./trees.ts";

export type Handlers = {
  /** A process begins. A client has no site. */
  started(host: string, time: number, site?: Site): void;
  /** A server or client was told of an event, and wants these effects. */
  stepped(step: Step): void;
  /** In the place of `stepped`: a datagram has brought about nothing. */
  heard(step: Step): void;
  /** A mark in the log of any server, also of one that lies. */
  claimed(said: Said): void;
  /** A mark in the log of a server that does not lie. */
  said(said: Said): void;
  /** After a call of a storage program. */
  performed(site: Site, call: FsCall, request: DiskRequest["kind"]): void;
  /** A path shows these uploads from now on. `isCut`: after a power cut, which may bring an older version back. */
  shows(site: Site, path: string, ids: readonly number[], isCut: boolean, time: number): void;
  /** A server's peer file names these from now on. */
  listed(host: string, addresses: readonly string[], time: number): void;
  /** A server's wall clock was set by so many milliseconds. */
  clockSet(host: string, step: number, time: number): void;
  /** A call of a server's disk failed, by a fault. */
  disturbed(host: string): void;
  /** What a server had and had promised is gone, by a fault: all of it, or what is at one path. */
  forget(host: string, path?: string): void;
  /** The disk of `to` is a copy of that of `from` from now on. */
  copied(from: string, to: string): void;
};

/** A judge with these handlers. */
export type Judge<Name extends keyof Handlers> = Pick<Handlers, Name>;

export type Step = {
  readonly host: string;
  readonly site: Site | undefined;
  readonly event: Event;
  readonly effects: readonly Effect[];
  readonly time: number;
  /** Messages may have been damaged, or come from a server that lies. */
  readonly doubt: boolean;
  /** This server lies. */
  readonly isHostile: boolean;
};

export type Said = {
  readonly host: string;
  readonly site: Site;
  readonly mark: string;
  readonly fields: TraceFields;
  /** Three of the fields; empty where the mark has none. */
  readonly path: string;
  readonly image: string;
  readonly reason: string;
  readonly time: number;
  /** The latest signature that counts at this server just now, in milliseconds. */
  readonly latest: number;
  readonly doubt: boolean;
};

/** One handler that calls those of all judges, in their order. */
export function toAll<Name extends keyof Handlers>(
  judges: readonly Partial<Handlers>[],
  name: Name,
): Handlers[Name] {
  const handlers = judges.flatMap((judge) => judge[name] ?? []) as ((...told: unknown[]) => void)[];
  return (...told: unknown[]) => {
    for (const handler of handlers) handler(...told);
  };
}
