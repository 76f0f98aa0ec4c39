/**
 * Effects: all the I/O that the kernel can request, for both servers and clients. The kernel must not assume that an
 * effect has taken place until the corresponding event arrives.
 */
import type { Annotations } from "../core/model/record.ts";
import type { Hook } from "./config.ts";
import type { HookEvent } from "../core/model/hook-events.ts";
import type { Address, ConnId, ImageId, OpId } from "../core/model/ids.ts";
import type { LogLine, TraceFields } from "./log-events.ts";
import type { UploaderReport } from "./upload-events.ts";
import type { Result } from "../core/base/result.ts";
import type { SystemctlRequest } from "./systemd.ts";
import type { SignatureCheck } from "../signatures/payload.ts";
import type { DiskRequest, ImageLocation } from "../storage/disk-requests.ts";
import type { ByteString } from "../core/base/text.ts";
import type { RootName } from "../storage/io/syscall-types.ts";

export type Effect =
  /** Sends a UDP datagram. If `sealed` is set, it is encrypted with the first cluster key. */
  | {
      readonly kind: "send_datagram";
      readonly to: Address;
      readonly bytes: Uint8Array;
      readonly sealed?: true;
    }
  /** Opens a connection. Completes with `conn_open` or `conn_closed` for the same ID. */
  | {
      readonly kind: "dial";
      readonly conn: ConnId;
      readonly address: Address;
      /** If set, the connection only succeeds if the server has a cluster key. */
      readonly tls?: true;
      /** If set, a client's pool does not use an existing connection. A load balancer can then choose another server. */
      readonly isFresh?: true;
      /** The client is going to use the server's peers if there are at most this many, so its pool dials them early. */
      readonly peersMax?: number;
    }
  /** Sends a frame. If `told` is true, the adapter reports its transmission with one `sent` event. */
  | {
      readonly kind: "send_frame";
      readonly conn: ConnId;
      readonly bytes: Uint8Array;
      readonly told: boolean;
      /** Set if the frame requests an index, in which case the response may be as large as the maximum message size. */
      readonly asksIndex?: true;
    }
  | { readonly kind: "close"; readonly conn: ConnId }
  /** Nothing is awaited on the connection, so keep-alive pings may be rare until its next message. */
  | { readonly kind: "relax_keepalive"; readonly conn: ConnId }
  | { readonly kind: "disk"; readonly op: OpId; readonly request: DiskRequest }
  | { readonly kind: "verify"; readonly op: OpId; readonly checks: readonly SignatureCheck[] }
  /** Computes the BLAKE2b-256 hash of data that is too large to hash within a kernel step. */
  | { readonly kind: "digest"; readonly op: OpId; readonly bytes: Uint8Array }
  /** Compresses `bytes` into one brotli stream at this quality level. Completes with `compressed`. */
  | { readonly kind: "compress"; readonly op: OpId; readonly bytes: Uint8Array; readonly level: number }
  /** Decompresses an untrusted brotli stream that must yield exactly `length` bytes. Completes with `decompressed`. */
  | { readonly kind: "decompress"; readonly op: OpId; readonly bytes: Uint8Array; readonly length: number }
  /**
   * Resolves a host name. `port` is used if `name` does not include a port. If both are absent, the port that the user
   * configured is used.
   */
  | { readonly kind: "resolve"; readonly op: OpId; readonly name: string; readonly port?: number }
  /** Fetches a peer's status page. This is how a server that no peer lists yet discovers the base directories. */
  | {
      readonly kind: "http_get";
      readonly op: OpId;
      readonly address: Address;
      readonly path: string;
      readonly tls?: true;
      /** If set, the HTTP request's timeout is twice as long as usual. */
      readonly extendedTimeout?: true;
      /** If set, a client's pool neither opens a WebSocket for this request nor keeps an idle one open. */
      readonly isOneOff?: true;
      /** As for `dial`. */
      readonly peersMax?: number;
    }
  /** Runs a hook command. Completes with `hook_done`. */
  | ({ readonly kind: "run_hook"; readonly op: OpId } & HookRun)
  /** Queries or commands a systemd service. Completes with `systemctl_done`. */
  | ({ readonly kind: "systemctl"; readonly op: OpId } & SystemctlRequest)
  /** Stops a running hook or `systemctl`. The event that completes it still follows. */
  | { readonly kind: "end_hook"; readonly op: OpId }
  /** Emits a structured log event, which the simulator also observes. It has no effect on the protocol. */
  | LogLine
  /** Emits a trace event whose name is in the `mark` field. Simulated clients use this because they have no log. */
  | {
      readonly kind: "trace";
      readonly mark:
        | "signing"
        | "upload_ended"
        | "watch_version"
        | "watch_status"
        | "reading_done"
        | "reading_failed"
        | "block_read"
        | "block_missed";
      readonly fields: TraceFields;
    }
  /** Signs each payload with each of the user's keys. Completes with `signed`. */
  | {
      readonly kind: "sign";
      readonly op: OpId;
      /** The timestamp contained in the payloads, in milliseconds since the Unix epoch. */
      readonly timestamp: number;
      readonly payloads: readonly Uint8Array[];
    }
  /** Reports upload progress to the user. */
  | { readonly kind: "report"; readonly report: UploaderReport }
  /**
   * Signals that a server has scanned its disks and accepts connections, or that a reader has its index and accepts
   * block requests.
   */
  | { readonly kind: "ready" }
  /**
   * Asks the adapter to measure free disk space now and deliver a `space` event, instead of waiting for the next
   * periodic measurement.
   */
  | { readonly kind: "measure_space" }
  /** Responds to `want_blocks`, once per block, with either the verified bytes or an error code. */
  | {
      readonly kind: "block";
      readonly block: number;
      readonly given: Result<Uint8Array, BlockErrorCode>;
    }
  /** Reports a fatal start-up error. No further effects follow. */
  | { readonly kind: "failed"; readonly code: string; readonly detail: string }
  /** Responds to a `stop` event: all required disk writes have completed. */
  | { readonly kind: "stopped" };

/** The reason why a long-lived reader, such as a mount, failed to fetch a block. */
export type BlockErrorCode =
  | "gone" // every server refused the request
  | "may_not_read" // every server refused, at least one because the user is not authorised
  | "forged" // no server supplied the block, and at least one sent wrong data
  | "deadline"
  | "stopped";

export type TraceEventName = Extract<Effect, { kind: "trace" }>["mark"];

export type HookRun = {
  readonly event: HookEvent;
  readonly hook: Hook;
  readonly place: ImageLocation;
  /** Tag of the stage that holds the uncommitted tree, or null to run the hook on the committed tree. */
  readonly stage: string | null;
  /** The tree's name in a versions directory, which mirrors the directories above the path. */
  readonly realPath?: { readonly root: RootName; readonly name: ByteString };
  readonly image: ImageId;
  /** The previous image at the path, or null if there was none. */
  readonly old: ImageId | null;
  /** Set if the hook runs again for the live version, because a repair or a restore has replaced its tree. */
  readonly isRepair?: true;
  /** The version's message and metadata, if it has any. */
  readonly annotations?: Annotations;
  /** The list of changed files, as returned by the `list_changes` disk request. */
  readonly changes: Uint8Array;
};
