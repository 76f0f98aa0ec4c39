/** Everything that happens to a node or an uploader. Time comes beside it, as an argument of `step`. */
import type { DirectoryConfig, KeyRing, ServerSettings } from "./config.ts";
import type { Address, ConnId, Digest, OpId, UnixMs } from "./ids.ts";
import type { KeepFile, ListPlace } from "./keep-list.ts";
import type { HookEnd } from "./hook-report.ts";
import type { ResponseInfo } from "./relay.ts";
import type { FsCode, RootName } from "./storage/call.ts";
import type { DiskResult } from "./storage/request.ts";
import type { Proof, Seal, Security } from "./security.ts";
import type { ByteString } from "./text.ts";

export type Event =
  /** `seal`: it was sealed with a key of the cluster, and `bytes` is what was in it. Absent: it came in plain. */
  | { readonly kind: "datagram"; readonly from: Address; readonly bytes: Uint8Array; readonly seal?: Seal }
  /** A sealed datagram that no key of this server opens: told once a second at most for each address. */
  | { readonly kind: "datagram_unopened"; readonly from: Address }
  /** A connection is ready for frames: one that we dialled, or one that was accepted. */
  | {
      readonly kind: "conn_open";
      readonly conn: ConnId;
      readonly address: Address;
      readonly side: ConnSide;
      /** The header `ciruela-features` of the other side, as it came; absent when it sent none. */
      readonly offer?: string | undefined;
      /** What the other side has proved. Absent: nothing, or the connection is in plain. */
      readonly proof?: Proof;
    }
  /** One unfragmented binary message. The bytes belong to the receiver. */
  | { readonly kind: "frame"; readonly conn: ConnId; readonly bytes: Uint8Array }
  /** A long frame goes on coming: told every second or so, to clients. */
  | { readonly kind: "arriving"; readonly conn: ConnId }
  /** A frame has gone out as far as this process can see, and does not fill its memory any more. In order. */
  | { readonly kind: "sent"; readonly conn: ConnId }
  /** The end of a connection, also of a dial that failed; nothing follows for this id. */
  | { readonly kind: "conn_closed"; readonly conn: ConnId; readonly why: CloseReason }
  | { readonly kind: "disk_done"; readonly op: OpId; readonly result: DiskResult }
  /** A long request goes on: told every second or so. */
  | { readonly kind: "disk_moves"; readonly op: OpId }
  /** Answers `verify`: which of its checks hold, in their order. */
  | { readonly kind: "verified"; readonly op: OpId; readonly holds: readonly boolean[] }
  /** Answers `sign`: of each payload the signatures by all keys, 64 bytes each. */
  | {
      readonly kind: "signed";
      readonly op: OpId;
      readonly timestamp: number;
      readonly signatures: readonly (readonly Uint8Array[])[];
    }
  | { readonly kind: "digested"; readonly op: OpId; readonly digest: Digest }
  /** Answers `resolve`; empty when the name does not resolve. */
  | { readonly kind: "resolved"; readonly op: OpId; readonly addresses: readonly Address[] }
  /** Answers `http_get`; null when there was no answer of status 200. */
  | (ResponseInfo & {
      readonly kind: "http_got";
      readonly op: OpId;
      readonly body: Uint8Array | null;
      /** What the clock of the server showed, in whole seconds (`Date`); absent when its answer did not say. */
      readonly date?: UnixMs;
    })
  | { readonly kind: "hook_done"; readonly op: OpId; readonly end: HookEnd }
  | { readonly kind: "keys_changed"; readonly keys: KeyRing }
  /** The cluster keys or the mode of this server are others from now on. */
  | { readonly kind: "security_changed"; readonly security: Security }
  /** All directories as the operator wants them from now on, sorted by key. Not before `ready`. */
  | {
      readonly kind: "config_changed";
      readonly directories: readonly DirectoryConfig[];
      /** Absent: as before. */
      readonly settings?: ServerSettings;
    }
  /** Files of the operator are wrong, so that what they said before goes on, or cannot be obeyed; with null they are sound again. */
  | { readonly kind: "files_kept"; readonly files: OperatorFiles; readonly why: string | null }
  /** The images of a directory that stay whatever their age, as their file says it. */
  | { readonly kind: "keep_list"; readonly place: ListPlace; readonly file: KeepFile }
  /** The peer file, with its names resolved; replaces what was known. */
  | {
      readonly kind: "peers_resolved";
      readonly peers: readonly ListedPeer[];
      /** Names that lead nowhere, or to more than can count. */
      readonly troubles?: readonly NameTrouble[];
      /** Some name has no address yet. */
      readonly isPartial?: true;
    }
  /** The places that are used: how much room they have now, and whether they can be written. */
  | { readonly kind: "space"; readonly places: readonly Space[] }
  /** Asks a reader that lives on for blocks. `isAhead`: they come after those that are wanted now. */
  | {
      readonly kind: "want_blocks";
      readonly first: number;
      readonly count: number;
      readonly isAhead: boolean;
    }
  | { readonly kind: "stop" }
  | { readonly kind: "wake" };

/** `root`: of a directory, or null for the database. */
export type Space = {
  readonly root: RootName | null;
  readonly totalBytes: number;
  readonly freeBytes: number;
  /** Device and inode of the directory: another one has been put in its place, or mounted over it, when it differs. */
  readonly identity?: string;
  /** A try to write there has waited for a minute. */
  readonly isFrozen?: true;
  /** The mount points below a directory of images, as paths like `/a/b`. */
  readonly mounts?: readonly ByteString[];
  /** Why the server cannot write there. */
  readonly refusal?: { readonly code: FsCode; readonly detail: string };
};
export type OperatorFiles =
  | "configuration"
  | "keys"
  | "peers"
  | "cluster key"
  | "page tokens"
  | "certificate";
export type ConnSide = "dialled" | "accepted";
/** `left`: the peer list does not name this address any more, and it counts for a while yet. */
export type ListedPeer = { readonly address: Address; readonly name: string; readonly left?: true };
export type NameTrouble = { readonly name: string; readonly what: string };

export type CloseReason =
  | "refused" // no program listens, or it is no server of ours
  | "closed" // the other side ended it
  | "silent" // no answer to the handshake in time, or no byte for the silence bound
  | "broken" // reset, or a frame outside the rules
  | "asked"; // our own `close`
