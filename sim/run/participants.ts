/** The servers and clients of a run, and the machines that are judged. */
import type { PublicKey } from "../../kernel/signature/public-key.ts";
import type { ServerSettings } from "../../kernel/config.ts";
import type { TraceFields } from "../../kernel/log-events.ts";
import type { Effect } from "../../kernel/effect.ts";
import type { Event, Space } from "../../kernel/event.ts";
import type { Features } from "../../kernel/features/feature.ts";
import type { Address } from "../../kernel/ids.ts";
import type { openedBy, Reading } from "../../kernel/client/reader.ts";
import type { Report } from "../../kernel/report.ts";
import type { Security } from "../../kernel/security.ts";
import type { RootName } from "../../kernel/storage/call.ts";
import type { Surveyed } from "../../kernel/client/survey.ts";
import type { Process, Start } from "../world/host-types.ts";
import type { OwnPromises } from "./own-promises.ts";
import type { Part } from "../disk/part.ts";
import type { Observation } from "../oracle/oracle.ts";
import type { CleanRules } from "../script/retention-rules.ts";
import type { Knobs } from "../plan/knobs.ts";
import type { HookRules } from "../script/hook-rules.ts";
import type { SigningKey } from "../script/life.ts";
import type { ReadVerb, UploadVerb } from "../script/script.ts";

/** A server as the script describes it. */
export type NodeSpec = {
  readonly name: string;
  readonly address: Address;
  /** 32 hex digits. */
  readonly machine: string;
  readonly db: RootName;
  readonly directories: readonly { readonly key: string; readonly root: RootName }[];
  /** Others, where nothing is uploaded. */
  readonly beside?: NodeSpec["directories"];
  readonly levels: number;
  readonly append: boolean;
  /** False: its configuration has no such directory just now. */
  readonly isServing: boolean;
  readonly clean: CleanRules | null;
  /** The text of its file, as it is just now; null when it cannot be read. */
  readonly keepList: string | null;
  /** The servers in its peer file. */
  readonly peers: readonly { readonly name: string; readonly address: Address }[];
  /** Keys that may write, or might before. */
  readonly keys: readonly KeyRule[];
  /** Others take it for a server of 0.6.12. */
  readonly isOld?: boolean;
  /** The file system of its images does not tell apart names that differ in case. */
  readonly folds?: boolean;
  /** Commands for each version. */
  readonly hooks?: HookRules | null;
  /** What is told of its disks; empty: nothing. */
  readonly space: readonly Space[];
  /** What its program speaks beyond 0.6.12. */
  readonly features: Features;
  readonly settings?: ServerSettings;
  readonly security?: Security;
  /** Bounds of its program that are not as they usually are. */
  readonly limits?: Knobs;
};

export type KeyRule = {
  readonly key: SigningKey;
  readonly publicKey: PublicKey;
  /** It counts for what is signed up to then, in milliseconds since 1970; null: without an end. */
  readonly until: number | null;
  /** Clients may use it until then. */
  readonly uploads: boolean;
};

/** A client with one upload; its tree is on its disk at `source`. */
export type ClientSpec = {
  readonly name: string;
  readonly address: Address;
  readonly db: RootName;
  readonly source: RootName;
  readonly id: number;
  readonly upload: UploadVerb;
  readonly servers: readonly Address[];
  readonly secret: Uint8Array;
  /** The image that has to be there, 64 hex digits; null when any may. */
  readonly oldImage: string | null;
  /** Machines that try it first, step by step, and the image that was there, by its own number among the uploads. */
  readonly canary?: {
    readonly steps: readonly (readonly string[])[];
    readonly before: string | null;
    readonly retreat: number;
  };
  /** The image that it signs without having it. */
  readonly known: string | null;
  /** When the version was signed that it takes back, in milliseconds since 1970. */
  readonly takesBack?: number;
  /** What it has of its image, whose other blocks are in that of `oldImage`; null: all. */
  readonly part: Part | null;
  /** What its program speaks beyond 0.6.12. */
  /** Its command has another destination first, which no server serves: the upload comes in the second turn. */
  readonly isSecond?: boolean;
  readonly features: Features;
};

/** A client that reads an image, and has it on its disk at `target` if it wants all of it. */
export type ReaderSpec = {
  readonly name: string;
  readonly read: ReadVerb;
  readonly to: readonly Address[];
  readonly db: RootName;
  readonly target: RootName;
  /** Keys whose signatures it knows. */
  readonly keys: readonly PublicKey[];
  readonly features: Features;
  /** An index that it has from an earlier command. */
  readonly last?: Uint8Array;
};

/** What a client that reads tells its user. */
export type Told =
  | { readonly kind: "reading"; readonly reading: Reading }
  /** Of a client that keeps a version open: it has it, wants a block, and gets it or the reason why not. */
  | { readonly kind: "opened"; readonly opened: NonNullable<ReturnType<typeof openedBy>> }
  | { readonly kind: "wanted"; readonly block: number }
  | {
      readonly kind: "given";
      readonly block: number;
      readonly given: Extract<Effect, { kind: "block" }>["given"];
    }
  | { readonly kind: "survey"; readonly machines: readonly Surveyed[] };

/** The machines that are judged, and how to read what they say. */
export type Cast = {
  /** Its messages and marks are the kernel's, so that they are judged as well as what its servers show. */
  readonly speaks: boolean;
  node(spec: NodeSpec, start: Start): Process;
  client(spec: ClientSpec, start: Start): Process;
  /** `tell`: told how it has ended. Without it, no line makes a client that reads. */
  readonly reader?: (spec: ReaderSpec, start: Start, tell: (told: Told) => void) => Process;
  /** What a process is told when its configuration or its keys are others. Without it, no line changes these. */
  told?(spec: NodeSpec): readonly Event[];
  /** Of a file that `--cast` names. */
  readonly own?: OwnPromises;
  /** What a server's or a client's word says about an upload, if anything. */
  observe(host: NodeSpec | ClientSpec, seen: Seen, lookup: Lookup): readonly Observation[];
};

/** What a machine says: to its log, or to its user. */
export type Seen =
  | { readonly kind: "mark"; readonly mark: string; readonly fields: TraceFields }
  | { readonly kind: "report"; readonly report: Report };

export type Lookup = {
  /** The uploads signed with this image at this path, at this time: milliseconds since 1970. */
  uploadsOf(path: string, image: string, timestamp: number): readonly number[];
  hostOfMachine(machine: string): string | null;
  hostOfAddress(address: string): string | null;
};
