/**
 * Which servers have proved that they have a key of the cluster, and which of their datagrams have come already. A sealed
 * datagram may be an old one that another program has recorded. So a number goes first to the address from which it came:
 *
 *   unknown run, or a known one at another address -> challenged -> a sealed datagram brings the number back: believed
 */
import type { KeyRing } from "../config.ts";
import type { Address, MonoMs, UnixMs } from "../ids.ts";
import { type KeyedMode, type KeyId, SEAL_BYTES, type Security, type SecurityMode } from "../security.ts";
import { envelopeBytes, shortIds } from "./envelope.ts";

export type TrustState = {
  /** The keys of users. Replaced as a whole when the operator changes them. */
  keys: KeyRing;
  /** Short ids of the keys of this server, which all its sealed datagrams carry. */
  accepts: string;
  /** The run of the program that has answered from an address last. */
  readonly runs: Map<Address, Run>;
  /** One of these addresses is not listed. */
  hasNewcomer: boolean;
  /** Numbers that did not come back yet, by the address to which they were sent; the oldest first. */
  readonly challenges: Map<Address, Challenge>;
  /** Listed servers that have proved a key, by their listed address. */
  readonly proved: Map<Address, Proved>;
  /** Listed servers with datagrams that do not count, by their listed address. */
  readonly doubted: Map<Address, Doubted>;
  /** What listed servers have told of their modes, by their listed address. */
  readonly modes: Map<Address, ToldMode>;
  /** When listed servers were last asked for their mode. */
  readonly modeAskedAt: Map<Address, MonoMs>;
  /** Of these questions those without an answer yet. */
  modeAsks: number;
  /** Each name of the peer list has an address. */
  isListWhole: boolean;
  /** Of a new server that has not said anything in plain yet: until when it waits, once it has read its disks. */
  quiet: { until: MonoMs | null } | null;
  /** Datagrams that unlisted addresses may cause until the next round. */
  spare: number;
  readonly refused: {
    plain: number;
    unproved: number;
    repeated: number;
    misdirected: number;
    unopened: number;
  };
};

/** A count up to `floor` is too old to be looked at, and the ones in `counts` have come, in their order. */
export type Run = { readonly name: string; floor: number; readonly counts: number[] };

export type Challenge = { readonly number: string; readonly since: MonoMs; sentAt: MonoMs };

export type Proved = {
  /** The key that its last datagram was sealed with. */
  uses: KeyId;
  /** Short ids of the keys that it accepts. */
  accepts: string;
  heardAt: MonoMs;
};

export type ToldMode = {
  /** Null: its datagrams do not tell it, and its status page has not come yet. */
  mode: SecurityMode | null;
  /** Its datagrams tell it. Of older releases only the status page does. */
  isTelling: boolean;
  heardAt: MonoMs;
  /** Since when this server has another mode. */
  differsSince: UnixMs | null;
};

export type TrustWaiting = { readonly kind: "mode"; readonly address: Address };

export type Doubted = {
  readonly since: MonoMs;
  at: MonoMs;
  /** In plain, or sealed with a key that this server lacks. */
  why: "plain" | "unopened";
};

/** Any sender can make up an address. */
export const SPARE = 64;

export function createTrust({ keys, follows }: Security): TrustState {
  return {
    keys: { master: [], named: new Map(), ending: [] },
    accepts: shortIds(keys),
    runs: new Map(),
    hasNewcomer: false,
    challenges: new Map(),
    proved: new Map(),
    doubted: new Map(),
    modes: new Map(),
    modeAskedAt: new Map(),
    modeAsks: 0,
    isListWhole: false,
    quiet: follows === true ? { until: null } : null,
    spare: SPARE,
    refused: { plain: 0, unproved: 0, repeated: 0, misdirected: 0, unopened: 0 },
  };
}

/** The files of the operator have other keys of users. */
export function putKeys(trust: TrustState, keys: KeyRing): void {
  trust.keys = keys;
}

export function listResolved(trust: TrustState, isWhole: boolean): void {
  trust.isListWhole = isWhole;
}

/** The mode for sealed datagrams. */
export function modeToTell({ mode }: Security): KeyedMode | null {
  return mode === "open" ? null : mode;
}

/** What a sealed packet has around it. One in plain gets less, in mode `mixed`. */
export function sealBytes({ mode, keys }: Security): number {
  return mode === "open" ? 0 : SEAL_BYTES + envelopeBytes(shortIds(keys));
}
