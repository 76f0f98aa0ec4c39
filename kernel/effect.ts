/** Everything a node or an uploader can want. An effect is a wish until its event returns. */
import type { Hook } from "./config.ts";
import type { HookEvent } from "./hook-events.ts";
import type { Address, ConnId, ImageId, OpId } from "./ids.ts";
import type { LogLine, TraceFields } from "./log-events.ts";
import type { Report } from "./report.ts";
import type { Result } from "./result.ts";
import type { KeyedMode } from "./security.ts";
import type { SignatureCheck } from "./signature/payload.ts";
import type { DiskRequest, Place } from "./storage/request.ts";

export type Effect =
  /** `sealed`: with the first key of the cluster. */
  | {
      readonly kind: "send_datagram";
      readonly to: Address;
      readonly bytes: Uint8Array;
      readonly sealed?: true;
    }
  /** Opens a connection; answered by `conn_open` or `conn_closed` with the same id. */
  /** `tls`: only to a server that has a key of the cluster. */
  | { readonly kind: "dial"; readonly conn: ConnId; readonly address: Address; readonly tls?: true }
  /** `told`: answered by `sent`, once for each. */
  | {
      readonly kind: "send_frame";
      readonly conn: ConnId;
      readonly bytes: Uint8Array;
      readonly told: boolean;
      /** It asks for an index: the answer may be as long as a message can be. */
      readonly asksIndex?: true;
    }
  | { readonly kind: "close"; readonly conn: ConnId }
  | { readonly kind: "disk"; readonly op: OpId; readonly request: DiskRequest }
  | { readonly kind: "verify"; readonly op: OpId; readonly checks: readonly SignatureCheck[] }
  /** BLAKE2b-256 of bytes too many to hash inside a decision. */
  | { readonly kind: "digest"; readonly op: OpId; readonly bytes: Uint8Array }
  /** `port`: of a name that has none; without it the one that the user has set. */
  | { readonly kind: "resolve"; readonly op: OpId; readonly name: string; readonly port?: number }
  /** A status page of a configured peer: how a server that no peer lists yet learns the base directories. */
  | {
      readonly kind: "http_get";
      readonly op: OpId;
      readonly address: Address;
      readonly path: string;
      readonly tls?: true;
      /** Waits twice as long as usual for the response. */
      readonly extendedTimeout?: true;
    }
  /** Runs a command of the operator; answered by `hook_done`. */
  | ({ readonly kind: "run_hook"; readonly op: OpId } & HookRun)
  /** Stops the command; `hook_done` follows all the same. */
  | { readonly kind: "end_hook"; readonly op: OpId }
  /** For the log and the simulator: an event of the log and its members. Decides nothing. */
  | LogLine
  /** Of simulated clients, which have no log. */
  | {
      readonly kind: "trace";
      readonly mark:
        | "signing"
        | "upload_ended"
        | "reading_done"
        | "reading_failed"
        | "block_read"
        | "block_missed";
      readonly fields: TraceFields;
    }
  /** Signs each payload with every key of the user; answered by `signed`. */
  | {
      readonly kind: "sign";
      readonly op: OpId;
      /** Milliseconds since 1970, as in the payloads. */
      readonly timestamp: number;
      readonly payloads: readonly Uint8Array[];
    }
  /** For the user of an uploader. */
  | { readonly kind: "report"; readonly report: Report }
  /** A server has read its disk, and others may connect. A reader has the index, and takes questions for blocks. */
  | { readonly kind: "ready" }
  /** A new server has learnt its mode from the others; answered by `security_changed`. */
  | { readonly kind: "settle_mode"; readonly mode: KeyedMode }
  /** Requests a `space` event before the next periodic one. */
  | { readonly kind: "measure_space" }
  /** Answers `want_blocks`, once for each block: its verified bytes, or why it does not come. */
  | {
      readonly kind: "block";
      readonly block: number;
      readonly given: Result<Uint8Array, BlockCode>;
    }
  /** It cannot begin; nothing follows. */
  | { readonly kind: "failed"; readonly code: string; readonly detail: string }
  /** After `stop`: everything that had to reach the disk has reached it. */
  | { readonly kind: "stopped" };

/** Why a reader that lives on does not give a block. */
export type BlockCode =
  | "gone" // all servers have refused it
  | "may_not_read" // the same, and one because of the user's keys
  | "forged" // no server gives it, and one has sent other bytes
  | "deadline"
  | "stopped";

export type Mark = Extract<Effect, { kind: "trace" }>["mark"];

export type HookRun = {
  readonly event: HookEvent;
  readonly hook: Hook;
  readonly place: Place;
  /** Of the complete tree that has no name yet; null for the tree at its name. */
  readonly stage: string | null;
  readonly image: ImageId;
  /** Null: nothing was there. */
  readonly old: ImageId | null;
  /** As `list_changes` says them. */
  readonly changes: Uint8Array;
};
