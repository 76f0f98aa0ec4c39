/** The state behind an uploader's view of a cluster, kept by `addresses.ts`, `membership.ts`, `shares.ts` and `waiting.ts`. */
import type { Address, MachineId, MonoMs } from "../../ids.ts";
import type { Missing, WaitCause } from "../../report.ts";

export type AddressBook = {
  /** The machine that last identified itself at a dialled address. */
  readonly machineAt: Map<Address, MachineId>;
  /** The port on which the server behind a dialled address listens. */
  readonly listenPort: Map<Address, number>;
  /** The address at which peers list a machine. */
  readonly listedAt: Map<MachineId, Address>;
  /** The address under which a machine was first reported. It keeps that address in later reports. */
  readonly shownAt: Map<MachineId, Address>;
  /** The host name that a machine has reported itself. It keeps that name while it is unreachable. */
  readonly hostnames: Map<MachineId, string>;
};

/** A machine id, or an address where the machine is not known. */
export type MemberKey = MachineId | Address;

export type Member = {
  /** Null for an address at which no server has been seen. */
  readonly machine: MachineId | null;
  /** The addresses at which peers list it. */
  readonly addresses: Set<string>;
  /** Its line in peers.txt. */
  name: string | null;
  /** The servers that have listed it, each with the number of surveys in which it has since omitted it. */
  readonly listers: Map<MemberKey, number>;
  /** A server with a complete list has removed it. */
  isRemoved: boolean;
  hasLeft: boolean;
};

export type Membership = {
  readonly members: Map<MemberKey, Member>;
  /** By responding address: the server's process, and when this client first saw it. */
  readonly runs: Map<Address, { readonly run: string | null; readonly since: MonoMs }>;
};

export type Poll = {
  /** Consecutive requests that had no valid response. */
  readonly failures: number;
  /** The state of its download of the image; null if it has none. */
  readonly download: Pick<Missing, "cause" | "waitsFor"> | null;
};

export type WaitLog = {
  /** The cause of each server at the previous evaluation. */
  previous: ReadonlyMap<string, WaitCause>;
  /** The last reported `summaryOf` for each server. */
  readonly reported: Map<string, string>;
  isShortfallReported: boolean;
  reports: number;
  servedBytes: number;
  evaluateAt: MonoMs;
  reportAt: MonoMs;
};
