/**
 * Types for the uploader's view of a cluster, which `addresses.ts`, `track-peer-lists.ts`, `progress/poll-schedule.ts` and `progress/wait-reasons.ts`
 * maintain.
 */
import type { Address, MachineId, MonoMs } from "../../../core/model/ids.ts";
import type { MajorityNotice, WaitCause } from "../../../boundary/upload-events.ts";

export type AddressBook = {
  /** The machine that last identified itself at each dialled address. */
  readonly machineAt: Map<Address, MachineId>;
  /** The port on which the server behind each dialled address listens. */
  readonly listenPort: Map<Address, number>;
  /** The address at which peers list each machine. */
  readonly listedAt: Map<MachineId, Address>;
  /** The address under which each machine was first shown to the user. Later reports use the same address. */
  readonly shownAt: Map<MachineId, Address>;
  /** The host name that each machine has reported for itself. It is kept while the machine is unreachable. */
  readonly hostnames: Map<MachineId, string>;
};

/** Identifies a cluster member by its machine ID, or by its address if the ID is unknown. */
export type MemberKey = MachineId | Address;

export type ClusterMember = {
  /** The member's machine ID, or null if no server has been seen at its address. */
  readonly machine: MachineId | null;
  /** The addresses at which peers list this member. */
  readonly addresses: Set<string>;
  /** This member's entry in `peers.txt`. */
  name: string | null;
  /**
   * The servers that have listed this member, each with the number of surveys in which it has since omitted the member.
   */
  readonly listers: Map<MemberKey, number>;
  /** True if this member has disappeared from the peer list of a server that reports that list in full. */
  isRemoved: boolean;
  hasLeft: boolean;
};

export type ClusterMembership = {
  /** The address from which each server's peer list was read. */
  readonly listAddresses: Map<MemberKey, Address>;
  readonly members: Map<MemberKey, ClusterMember>;
  /**
   * For each address that has responded, the ID of the server process (`run`) and when this client first saw that ID. A
   * new ID reveals a restart.
   */
  readonly runs: Map<Address, { readonly run: string | null; readonly since: MonoMs }>;
};

/** The state of `progress/poll-schedule.ts`. */
export type PollSchedule = {
  /** When each server was last polled for its progress. */
  readonly polledAt: Map<Address, MonoMs>;
  /** The image data that the client had sent at the last round of polls. */
  sentBytes: number;
  /** When the client last sent image data, or a server last reported progress. */
  advancedAt: MonoMs;
};

export type WaitLog = {
  /** For each server, the reason why the upload was waiting for it when the reasons were last computed. */
  previous: ReadonlyMap<string, WaitCause>;
  /** For each server, the summary of its wait reason (see `summaryOf`) that was last reported to the user. */
  readonly reported: Map<string, string>;
  isShortfallReported: boolean;
  readonly reportedNotices: Set<MajorityNotice["kind"]>;
  reports: number;
  servedBytes: number;
  evaluateAt: MonoMs;
  reportAt: MonoMs;
};
