/**
 * The interface between the runner and the protocol under test, and the specifications of its servers and clients.
 *
 * The field names are part of the `--cast` API, and are frozen.
 */
import type { AppliedConfig } from "../../../kernel/core/model/applied-config.ts";
import type { RollbackPlan } from "../../../kernel/client/survey/release-plan.ts";
import type { UploadJob } from "../../../kernel/client/upload/uploader.ts";
import type { Json } from "../../../kernel/server/monitoring/status/status.ts";
import type { PublicKey } from "../../../kernel/signatures/public-key.ts";
import type { ServerSettings } from "../../../kernel/boundary/config.ts";
import type { TraceFields } from "../../../kernel/boundary/log-events.ts";
import type { Effect } from "../../../kernel/boundary/effect.ts";
import type { Event, DiskSpace } from "../../../kernel/boundary/event.ts";
import type { Features } from "../../../kernel/core/features/feature.ts";
import type { Address } from "../../../kernel/core/model/ids.ts";
import type { openedIndexOf, ReadResult } from "../../../kernel/client/read/reader.ts";
import type { UploaderReport } from "../../../kernel/boundary/upload-events.ts";
import type { Security } from "../../../kernel/boundary/security-mode.ts";
import type { RootName } from "../../../kernel/storage/io/syscall-types.ts";
import type { SurveyedServer } from "../../../kernel/client/survey/survey.ts";
import type { Process, Start } from "../../world/hosts/host-types.ts";
import type { CustomInvariants } from "./custom-invariants.ts";
import type { PartialUpload } from "../../world/disk/content/partial-upload.ts";
import type { AutoCleanRules } from "../../scenarios/script/retention-rules.ts";
import type { LimitOverrides } from "../../scenarios/generators/features/limit-overrides.ts";
import type { HookRules } from "../../scenarios/script/hook-rules.ts";
import type { SigningKey } from "../../scenarios/script/operator-verbs.ts";
import type { ReadVerb, UploadVerb } from "../../scenarios/script/script.ts";

/** The configuration of a server, as the script describes it. */
export type NodeSpec = {
  readonly name: string;
  readonly address: Address;
  /** Machine ID, as 32 hex digits. */
  readonly machine: string;
  readonly db: RootName;
  readonly directories: readonly { readonly key: string; readonly root: RootName }[];
  /** Additional configured directories, besides the main one. */
  readonly beside?: NodeSpec["directories"];
  readonly levels: number;
  readonly append: boolean;
  /** False while the main directory is removed from the configuration. */
  readonly isServing: boolean;
  readonly clean: AutoCleanRules | null;
  /** Current text of the keep list, or null if the file is unreadable. */
  readonly keepList: string | null;
  /** The content of `.applied`. */
  readonly applied?: AppliedConfig | null;
  /** The servers in this server's peer file. */
  readonly peers: readonly { readonly name: string; readonly address: Address }[];
  /** True if the peer file is one DNS name for this server and its peers. */
  readonly hasDnsName?: boolean;
  /** The address that the name returns for this server itself, or null for none. The default is `address`. */
  readonly listedAddress?: Address | null;
  /** True if the peer file also has a name that does not resolve. */
  readonly hasUnresolvedName?: boolean;
  /** The servers that the peer file names, but that are missing from `peers` while their names do not resolve. */
  readonly unresolvedPeers?: readonly string[];
  /** The signing keys that may upload, or that could until they expired. */
  readonly keys: readonly SigningKeyRule[];
  /** True if the server emulates version 0.6.12. */
  readonly isOld?: boolean;
  /** True if the file system that holds the images is case-insensitive. */
  readonly folds?: boolean;
  /** True if the process that runs now was started with a versions directory. */
  readonly isLinked?: boolean;
  /** The hooks that run for each version. */
  readonly hooks?: HookRules | null;
  /**
   * The free disk space that the simulator reports to the server. If the list is empty, the server gets no such report.
   */
  readonly space: readonly DiskSpace[];
  /** The protocol features that the server supports beyond 0.6.12. */
  readonly features: Features;
  readonly settings?: ServerSettings;
  readonly security?: Security;
  /** Overrides for the kernel's default limits. */
  readonly limits?: LimitOverrides;
};

export type SigningKeyRule = {
  readonly key: SigningKey;
  readonly publicKey: PublicKey;
  /** The key is valid for signatures up to this time (Unix milliseconds), or indefinitely if null. */
  readonly until: number | null;
  /** True if clients may still upload with the key until it expires. */
  readonly uploads: boolean;
};

/** A client that performs one upload, from the tree at `source` on its disk. */
export type ClientSpec = {
  readonly name: string;
  readonly address: Address;
  readonly db: RootName;
  readonly source: RootName;
  readonly id: number;
  readonly upload: UploadVerb;
  readonly servers: readonly Address[];
  readonly secret: Uint8Array;
  /**
   * For a conditional replace, the ID (64 hex digits) of the image that must be current. Null for an unconditional
   * upload.
   */
  readonly oldImage: string | null;
  /** The canary plan: the machine IDs of each step, and the image of the pre-signed rollback. */
  readonly canary?: {
    readonly steps: readonly (readonly string[])[];
    readonly before: string | null;
    readonly beforeExpires?: number | undefined;
  };
  /** For a rollback, the image that the client signs without having its files. */
  readonly known: string | null;
  /** Signature timestamp (Unix milliseconds) of the version that this upload rolls back. */
  readonly takesBack?: number;
  /** The upload that the deployment routine has planned, if the line needs a plan. */
  readonly job?: UploadJob;
  /** How to sign a rollback whose target the client has chosen itself. */
  readonly rollback?: RollbackPlan["job"];
  /**
   * For a partial upload, the blocks that the client has. The others come from `oldImage`. Null if the client has the
   * whole image.
   */
  readonly part: PartialUpload | null;
  /** The time at which the deployment expires, in Unix milliseconds. */
  readonly expiresAt?: number;
  /** True for the client of a `change` line, which has only the files that it adds. */
  readonly isChange?: boolean;
  /**
   * True if the client first uploads to a dummy path that no server accepts, so that the real upload falls into the
   * client's second batch of uploads.
   */
  readonly isSecond?: boolean;
  readonly features: Features;
};

/** A client that reads an image. If it reads the whole tree, it stores the copy at `target` on its disk. */
export type ReaderSpec = {
  readonly name: string;
  readonly read: ReadVerb;
  readonly to: readonly Address[];
  readonly db: RootName;
  readonly target: RootName;
  /** The public keys whose signatures the client trusts. */
  readonly keys: readonly PublicKey[];
  readonly features: Features;
  /** An index that the client has cached from an earlier command. */
  readonly last?: Uint8Array;
};

/** A result or progress notification from a reading client. */
export type ReaderNotification =
  | { readonly kind: "reading"; readonly reading: ReadResult }
  /**
   * Notifications from a client that keeps a version open: it has opened the version, requests a block, or gets the
   * result.
   */
  | { readonly kind: "opened"; readonly opened: NonNullable<ReturnType<typeof openedIndexOf>> }
  | { readonly kind: "wanted"; readonly block: number }
  | {
      readonly kind: "given";
      readonly block: number;
      readonly given: Extract<Effect, { kind: "block" }>["given"];
    }
  | { readonly kind: "survey"; readonly machines: readonly SurveyedServer[] };

/** The protocol under test (the "cast"): creates its servers and clients, and interprets their output. */
export type ProtocolUnderTest = {
  /**
   * True if the protocol uses the kernel's messages and trace events, so those are checked as well as the published
   * trees.
   */
  readonly speaks: boolean;
  /** `annotateHistory` adds what the daemon knows about the signers to a history page. */
  node(spec: NodeSpec, start: Start, annotateHistory?: (page: Json) => Json): Process;
  client(spec: ClientSpec, start: Start): Process;
  /** Creates a reading client, which passes its result to `tell`. If this is absent, `read` actions have no effect. */
  readonly reader?: (
    spec: ReaderSpec,
    start: Start,
    tell: (notification: ReaderNotification) => void,
  ) => Process;
  /**
   * Returns the events that notify a server of a new configuration or new keys. If this is absent, such actions have no
   * effect.
   */
  told?(spec: NodeSpec): readonly Event[];
  /** The invariants of a custom protocol that was loaded with `--cast`. */
  readonly own?: CustomInvariants;
  /** Translates a trace event or report from a server or client into observations about uploads. */
  observe(
    host: NodeSpec | ClientSpec,
    output: MachineOutput,
    lookup: RunLookup,
  ): readonly UploadObservation[];
};

/** Output of a state machine: a trace event (`mark`) for its log, or a report to its user. */
export type MachineOutput =
  | { readonly kind: "mark"; readonly mark: string; readonly fields: TraceFields }
  | { readonly kind: "report"; readonly report: UploaderReport };

/** An event in the life of the upload with the ID `upload`. The `signed` event must come first. */
export type UploadObservation =
  | { readonly kind: "signed"; readonly upload: number; readonly timestamp: number; readonly image: string }
  /** A server has accepted the upload, or has confirmed that it serves it. The optional fields are ignored. */
  | {
      readonly kind: "accepted" | "acknowledged";
      readonly upload: number;
      readonly host: string;
      readonly fresh?: boolean;
      readonly exact?: boolean;
      readonly hearsay?: boolean;
    };

export type RunLookup = {
  /** Returns the uploads of this image to this path that were signed at `timestamp` (Unix milliseconds). */
  uploadsOf(path: string, image: string, timestamp: number): readonly number[];
  hostOfMachine(machine: string): string | null;
  hostOfAddress(address: string): string | null;
};
