/**
 * The recording of a run as plain data for display: its events, the state and disk of each host, and the cause of any
 * failure. It is sent between processes and embedded in HTML reports.
 */
import type { NetworkFault } from "../../world/network/network.ts";
import type { RunFailure } from "../../runner/run.ts";

export type MessageFaultKind = NetworkFault["kind"];

type EntryBase = {
  /** Simulated time, in microseconds. */
  readonly time: number;
  /** The host at which the entry happened, or null if it concerns no particular host. */
  readonly host: string | null;
};

/** One item in the chronological log of a run. Other records refer to an entry by its index. */
export type RecordingEntry = EntryBase &
  (
    | { readonly kind: "fault"; readonly text: string }
    | ({
        /** An entry for a message that `host` received. */
        readonly kind: "message";
        /** The sending host, or null if it is unknown. */
        readonly from: string | null;
        /** Index of the entry that sent the message, or -1 if it is unknown. */
        readonly sent: number;
        /** The network fault that affected the message, or null if it arrived normally. */
        readonly fate: MessageFaultKind | null;
      } & MessageFields &
        EffectSummary)
    /** An event other than a message, such as a timer or a disk response. */
    | ({ readonly kind: "local"; readonly word: string } & EffectSummary)
    /** A network fault hit a message that `host` sent. */
    | ({
        readonly kind: "mishap";
        readonly to: string;
        readonly sent: number;
        readonly fate: MessageFaultKind;
      } & MessageFields)
    /** The verdict of the run, which is always the last entry. */
    | { readonly kind: "end"; readonly text: string }
  );

type MessageFields = {
  readonly what: "datagram" | "frame";
  /** The message's label, such as `GetBlock` or `GetBlock response`. */
  readonly word: string;
  readonly bytes: number;
};
type EffectSummary = {
  /** The trace events and client reports that the host emitted while handling this event. */
  readonly marks: readonly string[];
  /** Short descriptions of the event's other effects. */
  readonly effects: readonly string[];
};

/** A change to a host's state or disk: at `entry`, `key` was set to `value`, or deleted if that is null. */
export type SnapshotChange = readonly [entry: number, key: string, value: string | null];
/** For each host, the changes to its state or disk, in chronological order. */
export type ChangesByHost = Readonly<Record<string, readonly SnapshotChange[]>>;

/** The arrival of one block at a host. */
export type BlockArrival = {
  readonly entry: number;
  readonly from: string;
  readonly to: string;
  /** The uploads that contain the block, such as `/site/current #7`, or null if no upload in the script does. */
  readonly image: string | null;
  /** The block's file, and its number within that file. */
  readonly block: string | null;
  readonly bytes: number;
};

export type RecordedTraceLine = {
  readonly entry: number;
  readonly time: number;
  /** True if the line describes a message that a network fault affected. */
  readonly hit: boolean;
  readonly text: string;
};

export type RunRecording = {
  readonly script: string;
  readonly digest: string;
  /** Number of events that the state machines processed. */
  readonly steps: number;
  readonly time: number;
  /** Host names, in order of first appearance. */
  readonly hosts: readonly string[];
  readonly entries: readonly RecordingEntry[];
  readonly failure: RunFailure | null;
  /** A sentence that names the violated invariant and the details, or states that the run passed. */
  readonly verdict: string;
  /** The description of the violated invariant, or null if the run passed. */
  readonly promise: string | null;
  /** Index of the last entry at the host that violated the invariant, or null if the run passed. */
  readonly failing: number | null;
  /** For a failure of liveness, the index of the entry since which the servers have differed. */
  readonly divergence: number | null;
  /** For a failure of liveness, a table with one row for each server. */
  readonly finalState: readonly string[];
  readonly story: readonly RecordedTraceLine[];
  /** Indices of the entries that causally precede the failure, in order. */
  readonly past: readonly number[];
  readonly blocks: readonly BlockArrival[];
  /** The history of each host's process state. `disks` is the history of its disk contents. */
  readonly states: ChangesByHost;
  readonly disks: ChangesByHost;
  /** True if the state of every host was recorded. Otherwise only the hosts in `states` were. */
  readonly whole: boolean;
  /** The lines of the script that had no effect. A real server's recording has no script. */
  readonly idle?: readonly string[];
  /** True for a run of a custom protocol, which has no block transfers to display. */
  readonly isOwn?: true;
};
