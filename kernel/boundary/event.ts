/**
 * Events: all the inputs to the kernel, for both servers and clients. The current time is passed separately, as an
 * argument of `step`.
 */
import type { AppliedConfig } from "../core/model/applied-config.ts";
import type { Problem } from "./status/problem-codes/catalog.ts";
import type { DirectoryConfig, KeyRing, ServerSettings } from "./config.ts";
import type { Address, ConnId, Digest, OpId, UnixMs } from "../core/model/ids.ts";
import type { KeepFile, KeepListDirectory } from "../core/model/keep-list.ts";
import type { HookOutcome } from "../core/model/hook-report.ts";
import type { ResponseInfo } from "./status/relay.ts";
import type { FsCode, RootName } from "../storage/io/syscall-types.ts";
import type { AuthProof, DatagramSeal, Security } from "./security-mode.ts";
import type { ByteString } from "../core/base/text.ts";
import type { DiskResult } from "../storage/disk-results.ts";
import type { SystemctlResult } from "./systemd.ts";

export type Event =
  /** A UDP datagram arrived. If `seal` is set, it was encrypted with a cluster key and `bytes` is the plaintext. */
  | {
      readonly kind: "datagram";
      readonly from: Address;
      readonly bytes: Uint8Array;
      readonly seal?: DatagramSeal;
    }
  /** An encrypted datagram arrived that none of our keys can decrypt. Reported at most once a second per address. */
  | { readonly kind: "datagram_unopened"; readonly from: Address }
  /** An outgoing or incoming connection has completed its handshake and is ready for frames. */
  | {
      readonly kind: "conn_open";
      readonly conn: ConnId;
      readonly address: Address;
      readonly side: ConnSide;
      /** The raw `ciruela-features` header that the remote side sent, if any. */
      readonly offer?: string | undefined;
      /** How the remote side authenticated. Absent if it did not, or if the connection is unencrypted. */
      readonly proof?: AuthProof;
    }
  /** A complete binary message arrived. The kernel takes ownership of `bytes`. */
  | { readonly kind: "frame"; readonly conn: ConnId; readonly bytes: Uint8Array }
  /** A large frame is still being received. Delivered about once a second. */
  | { readonly kind: "arriving"; readonly conn: ConnId }
  /** A frame has been handed to the operating system and no longer uses our memory. Delivered in sending order. */
  | { readonly kind: "sent"; readonly conn: ConnId }
  /** A connection closed, or a connection attempt failed. This is the last event for its ID. */
  | { readonly kind: "conn_closed"; readonly conn: ConnId; readonly why: CloseReason }
  /** An incoming connection was refused because of a limit. Reported at most once a second. */
  | ({ readonly kind: "conn_refused"; readonly limit: "tcp" | "websocket" } & ConnectionRefusal)
  | { readonly kind: "disk_done"; readonly op: OpId; readonly result: DiskResult }
  /** Heartbeat of a long disk request that is still making progress. Delivered about once a second. */
  | { readonly kind: "disk_moves"; readonly op: OpId }
  /** Completes a `verify` effect. `holds` has one result per signature check, in the same order. */
  | { readonly kind: "verified"; readonly op: OpId; readonly holds: readonly boolean[] }
  /** Completes a `sign` effect. Each payload has one 64-byte signature per key. */
  | {
      readonly kind: "signed";
      readonly op: OpId;
      readonly timestamp: number;
      readonly signatures: readonly (readonly Uint8Array[])[];
      /** The public key of each signature. */
      readonly keys?: readonly (readonly string[])[];
    }
  | { readonly kind: "digested"; readonly op: OpId; readonly digest: Digest }
  /** Completes a `compress` effect. `bytes` is null if the data does not shrink. */
  | { readonly kind: "compressed"; readonly op: OpId; readonly bytes: Uint8Array | null }
  /** Completes a `decompress` effect. `bytes` is null if the stream is invalid or has another length. */
  | { readonly kind: "decompressed"; readonly op: OpId; readonly bytes: Uint8Array | null }
  /** Completes a `resolve` effect. `addresses` is empty if the name does not resolve. */
  | { readonly kind: "resolved"; readonly op: OpId; readonly addresses: readonly Address[] }
  /** Completes an `http_get` effect. `body` is null unless the server responded with status 200. */
  | (ResponseInfo & {
      readonly kind: "http_got";
      readonly op: OpId;
      readonly body: Uint8Array | null;
      /**
       * The server's clock according to the `Date` header, which has a resolution of one second. Absent without that
       * header.
       */
      readonly date?: UnixMs;
    })
  | { readonly kind: "hook_done"; readonly op: OpId; readonly end: HookOutcome }
  | { readonly kind: "systemctl_done"; readonly op: OpId; readonly result: SystemctlResult }
  | { readonly kind: "keys_changed"; readonly keys: KeyRing }
  /** `ciruela setup` has applied a configuration. Null, as at the start, if the server has no record of one. */
  | { readonly kind: "applied_changed"; readonly applied: AppliedConfig | null }
  /** This server's cluster keys or security mode have changed. */
  | { readonly kind: "security_changed"; readonly security: Security }
  /** The configuration was reloaded. Contains all directories, sorted by key. Never delivered before `ready`. */
  | {
      readonly kind: "config_changed";
      readonly directories: readonly DirectoryConfig[];
      /** The new server settings. If absent, the settings are unchanged. */
      readonly settings?: ServerSettings;
    }
  /**
   * Configuration files are invalid or cannot be applied, so their previous contents stay active. A null `why` clears
   * the error.
   */
  | { readonly kind: "files_kept"; readonly files: OperatorFiles; readonly why: string | null }
  /** A keep list was read. It names the images of a directory that must be retained regardless of their age. */
  | { readonly kind: "keep_list"; readonly place: KeepListDirectory; readonly file: KeepFile }
  /** The peer list was read and its names were resolved. Replaces the previous list. */
  | {
      readonly kind: "peers_resolved";
      readonly peers: readonly ListedPeer[];
      /** Host names that resolve to no address or to too many addresses. */
      readonly troubles?: readonly NameResolutionError[];
      /** Set if at least one host name has not been resolved yet. */
      readonly isPartial?: true;
      /** The entries that have not been resolved yet. */
      readonly unresolved?: readonly string[];
    }
  /** Reports the free space and writability of each directory that the server stores data in. */
  | { readonly kind: "space"; readonly places: readonly DiskSpace[] }
  /**
   * Asks a long-lived reader, such as that of a mount, to fetch blocks. `isAhead` marks read-ahead, which has lower
   * priority.
   */
  | {
      readonly kind: "want_blocks";
      readonly first: number;
      readonly count: number;
      readonly isAhead: boolean;
    }
  | { readonly kind: "stop" }
  | { readonly kind: "wake" };

/** Disk usage of one storage location. `root` identifies an image directory, or is null for the database. */
export type DiskSpace = {
  readonly root: RootName | null;
  readonly totalBytes: number;
  readonly freeBytes: number;
  /** Absent if the file system has no inode limit. `countsLinks` is true if each hard link takes an inode, as on tmpfs. */
  readonly inodes?: { readonly total: number; readonly free: number; readonly countsLinks: boolean };
  /** Device and inode of the directory. A change means that it was replaced or that something was mounted over it. */
  readonly identity?: string;
  /** Set if a test write to this location has been blocked for a minute. */
  readonly isFrozen?: true;
  /** The absolute path of the mount point that contains an image directory. */
  readonly mountPoint?: ByteString;
  /** The number of mounts that are stacked at `mountPoint`, if there are several. */
  readonly layers?: number;
  /** The mount points inside an image directory, as paths such as `/a/b`. */
  readonly mounts?: readonly ByteString[];
  /** The mount points inside its versions directory. */
  readonly versionMounts?: readonly ByteString[];
  /** The error that prevents the server from writing to this location. */
  readonly refusal?: { readonly code: FsCode; readonly detail: string };
};
export type OperatorFiles =
  "configuration" | "keys" | "peers" | "cluster key" | "page tokens" | "certificate";
/** `host` was refused because its own address, or all addresses together, already had `max` connections. */
export type ConnectionRefusal = {
  readonly host: string;
  readonly scope: "address" | "total";
  readonly max: number;
};
export type ConnSide = "dialled" | "accepted";
/**
 * An entry of the peer list. An address that is removed from the list stays for a grace period, during which `left` is
 * set.
 */
export type ListedPeer = { readonly address: Address; readonly name: string; readonly left?: true };
export type NameResolutionError = Problem & { readonly name: string };

export type CloseReason =
  | "refused" // nothing is listening, or the listener is not a Ciruela server
  | "closed" // the remote side closed the connection
  | "silent" // the handshake or the idle timer timed out
  | "broken" // the connection was reset, or a frame violated the protocol
  | "asked"; // we closed the connection with a `close` effect
