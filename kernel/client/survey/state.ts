/** What a survey knows: each address that was asked, and what servers say of the others. */
import type { Address, ImageId, MachineId, MonoMs, OpId, UnixMs, VPath } from "../../ids.ts";
import type { Page } from "../../page.ts";
import type { Hold } from "../arriving.ts";
import type { ListedVersion, RefusedVersion } from "./versions.ts";
import type { Problem, ServerPage, Silence } from "../server-page.ts";

export type SurveyConfig = {
  /** An image, or a base directory; null for everything. */
  readonly path: VPath | null;
  readonly entryPoints: readonly string[];
  readonly deadlineMs: number;
  /** False: it is asked which servers there are, and not what they hold. */
  readonly holdings?: boolean;
  /** The servers also say which versions of `path` they keep. */
  readonly history?: boolean;
};

/** While a newer version arrives at a path, there are two of it: first the one that is there. */
export type Holding = {
  readonly path: VPath;
  readonly image: ImageId;
  /** Time of its newest signature, as RFC 3339; empty without one. */
  readonly since: string;
  readonly state: "complete" | "downloading";
  /** Of one that is complete, and does not show yet. */
  readonly hold?: Hold;
};

/** One machine, however many of its addresses are known. */
export type Surveyed = {
  readonly address: Address;
  /** All that lead to it, that one first. */
  readonly addresses: readonly Address[];
  readonly machine: string | null;
  readonly hostname: string | null;
  readonly answered: boolean;
  /** Whether it is configured for the path; null when no server has reported it. One that is not does not count. */
  readonly isConfigured: boolean | null;
  readonly holdings: readonly Holding[];
  /** Versions that it has of the path; null where it was not asked, or does not say. */
  readonly versions: readonly ListedVersion[] | null;
  /** Of the path, what its check keeps out. */
  readonly refused: RefusedVersion | null;
  /** Problems of its own page that may be why it lacks what is asked for. */
  readonly problems: readonly Problem[];
  /** How far its clock is ahead of ours; null when it did not say. */
  readonly aheadMs: number | null;
  /** It says which servers of its peer list are silent, so that those are known too. */
  readonly namesSilent: boolean;
  /** Names of what it speaks beyond 0.6.12. */
  readonly features: readonly string[];
  /** What others say of one that has not answered, or that some of them do not hear; null when there is nothing to say. */
  readonly silence: Silence | null;
  /** Whether most of the servers that list it hear it. */
  readonly isHeard: boolean;
  /** Another server has its machine id: only its address tells it apart. */
  readonly isCopy: boolean;
};

export type Server = {
  readonly address: Address;
  /** The address as others have written it. */
  readonly names: Set<string>;
  phase: "waiting" | "asked" | "done" | "silent";
  /** It has sent some page. */
  hasAnswered: boolean;
  /** Its status page was read twice, because another server has its machine id. */
  isAskedAgain: boolean;
  /** Pages that are still to come. */
  open: number;
  page: ServerPage | null;
  aheadMs: number | null;
  /** Virtual paths `/key` that it is configured for; null before it has said so. */
  keys: ReadonlySet<string> | null;
  /** Its page of that name. */
  downloading: Page;
  versions: readonly ListedVersion[] | null;
  refused: RefusedVersion | null;
  readonly listings: Map<VPath, Page>;
};

/** What a server says of another one that it has heard. */
export type Heard = {
  readonly machine: MachineId | null;
  readonly hostname: string | null;
  /** The text of `peers.txt`. */
  readonly name: string;
  readonly lastHeard: string | null;
  /** Servers that have heard it a moment ago. */
  readonly hearers: number;
  /** The one that has heard it last. */
  readonly by: Server;
  /** That one has heard it again since it was asked first. */
  readonly isSpeaking: boolean;
};

/** What servers say of an address at which they hear no server. */
export type Unheard = {
  /** The text of `peers.txt`. */
  readonly name: string;
  /** When one of them has heard it last, as RFC 3339; null: none has since it started. */
  readonly since: string | null;
  /** Since when one of them has not heard it, in milliseconds since 1970. */
  readonly from: number;
  /** These servers, but for those that have just started. */
  readonly by: readonly Server[];
};

export type Asked =
  | { readonly kind: "resolve"; readonly name: string; readonly isTold: boolean }
  | { readonly kind: "page"; readonly server: Server; readonly page: string; readonly base: VPath | null };

export type SurveyState = {
  readonly config: SurveyConfig;
  readonly servers: Map<Address, Server>;
  /** What the names lead to that the user has given. */
  readonly initial: Set<Address>;
  /** Addresses as servers have written them. */
  readonly told: Set<string>;
  readonly heard: Map<string, Heard>;
  /** Addresses at which a server hears no other one. */
  readonly silent: Map<string, Unheard>;
  /** Addresses of servers that share their machine id with others. */
  readonly copies: Set<string>;
  /** By machine id the server that has answered with it last. */
  readonly runners: Map<MachineId, Server>;
  /** Servers were asked again which others they hear. */
  hasListened: boolean;
  /** Virtual paths `/key` that a machine is configured for, as others know it. */
  readonly configured: Map<string, ReadonlySet<unknown>>;
  /** Servers that were asked for that. */
  configsAsked: number;
  readonly waiting: Map<OpId, Asked>;
  readonly deadline: MonoMs;
  /** What our clock showed last. */
  wall: UnixMs;
  tickAt: MonoMs;
  nextOp: number;
  started: boolean;
  ended: boolean;
};
