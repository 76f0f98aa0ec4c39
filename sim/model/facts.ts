/**
 * The vocabulary of the reference model: versions, signatures, trees, and the facts that make up a run.
 *
 * Read this file first, then `model.ts` for the state that the facts change, and the others for the documented rules.
 *
 * A version passes through these facts on each server, and each one sets the field of `Replica` below it:
 *
 *   verifying  -> recording -> accepted -> downloading -> tree_changed  -> committed        -> removing -> removed
 *   authorised    admitted     accepted    download       tree, version    confirmed, floor    removing    removed
 *
 * Times are simulated microseconds. Timestamps and wall clocks are Unix milliseconds.
 */
import type { HookEvent } from "../../kernel/core/model/hook-events.ts";
import type { NodeSpec } from "../runner/protocols/protocol-interface.ts";
import type { SigningKey } from "../scenarios/script/operator-verbs.ts";
import type { Content } from "../world/disk/content/generated-trees.ts";
import type { UnitEvent } from "../world/hosts/systemd.ts";

/** The block size of an image, unless an `indexed` fact states another one. */
export const SMALL_BLOCK_BYTES = 32_768;

/** A version of a path. Two uploads of the same files at different times are different versions. */
export type Version = { readonly image: string; readonly timestamp: number };

export type Signature = Version & {
  readonly path: string;
  /** Identifies the command, because each one runs on a host of its own. Two commands can sign the same version. */
  readonly client: string;
  readonly key: SigningKey;
  readonly content: Content;
  readonly signedAt: number;
  readonly mode: "append" | "replace";
  /** The only image that a conditional upload may replace. */
  readonly condition: string | null;
  /** The machine IDs of each step of a canary rollout. */
  readonly steps: readonly (readonly string[])[];
  /** True if the client chose the image, as for the rollback of a rollout, and false if its user did. */
  readonly isAutomatic: boolean;
  /** False if the client relies on the servers for some of the files. */
  readonly hasFiles: boolean;
};

/** The content of a record. An approval without an image is that of the path's deletion. */
export type Statement = {
  readonly kind: "deploy" | "delete" | "approve" | "confirm" | "stop";
  readonly path: string;
  readonly time: number;
  readonly image: string | null;
  readonly environment: string | null;
  readonly expires: number | null;
  /** When the command of a cancellation started. */
  readonly issued?: number;
};
export type SignedStatement = Statement & Pick<Signature, "client" | "key" | "signedAt">;

/** The result that a client has reported for a version. */
export type Outcome = Version & Pick<Signature, "path" | "client"> & { readonly ok: boolean };

/** A conditional change, such as `put-file` makes. Changes with the same `number` make the same edit. */
export type Change = {
  readonly client: string;
  readonly path: string;
  readonly number: number;
  /** The servers that the user has named. */
  readonly to: readonly string[];
  readonly startedAt: number;
  /** True if an equal change by another client must not count as this one. */
  readonly isExclusive: boolean;
  /** False if the client has warned that a concurrent change can erase this one. */
  readonly isGuarded: boolean;
  /** What the client has told its user. A `refused` change is not in the result, and an `unknown` one may be. */
  readonly ending: "made" | "refused" | "unknown";
  readonly endedAt: number;
  /** The timestamp of the first signature of its last attempt, or 0 if it has signed nothing. */
  readonly timestamp: number;
};

/** A deployment with `retain`, or a rollback of one. */
export type Deployment = Pick<Change, "client" | "path" | "to" | "startedAt"> & {
  /** The files that the client was given. For a rollback, this is the image that it has chosen. */
  readonly build: Content;
  /** Null for a rollback, which takes over the period of the live version. */
  readonly periodMs: number | null;
  readonly drops: boolean;
  /** The servers that responded to its latest survey. */
  readonly responding: readonly string[];
  readonly warnings: readonly string[];
};

/** The results of an undo that the invariants check. With any `other` one, the command warns that its build stays live. */
export const UNDO_ENDINGS = ["undone", "not_live", "no_target", "not_rejected", "other"] as const;
type UndoEnding = (typeof UNDO_ENDINGS)[number];

/** The responses to a command's latest survey, which the servers sent at `startedAt` or later. */
export type Survey = {
  readonly startedAt: number;
  readonly responding: readonly string[];
  readonly kept: readonly (Version & { readonly holder: string })[];
};

/** A seat in a list of voters. The token identifies a database. */
export type Member = { readonly machine: string | null; readonly token: string | null };

/** An agreed list of voters. It is forced unless a majority of the previous list has chosen it, and empty if it has dissolved. */
export type Epoch = {
  readonly number: number;
  readonly id: string;
  readonly cluster: string | null;
  readonly members: readonly Member[];
  readonly previous: Pick<Epoch, "id" | "members"> | null;
  readonly isForced: boolean;
  readonly isManual: boolean;
};

/** A server's stored voters. `activeIn` is the ID of the last epoch whose records it has copied. */
export type VoterState = {
  readonly token: string;
  readonly epoch: Epoch | null;
  readonly activeIn: string | null;
  readonly accepted: { readonly epoch: Epoch } | null;
};

/** The start of a cluster: a first epoch, a reset, or the first epoch after a dissolution. */
export type Founding = {
  readonly at: number;
  /** When the first server accepted it. A server that loses its database after that may have forgotten its consent. */
  readonly proposedAt: number;
  /** The servers that had to agree to it. */
  readonly servers: readonly string[];
  /** True if the guarantee of conditional changes does not span this cluster and the earlier ones. */
  readonly isSeparate: boolean;
  isDissolved: boolean;
};

/** What an application finds at a path. */
export type Tree =
  | { readonly kind: "absent" }
  /** The operator's own directory, or a parent of deeper paths. */
  | { readonly kind: "foreign" }
  /** A signed image. It is damaged if it differs from that image in files that a fault has modified. */
  | { readonly kind: "image"; readonly image: string; readonly isDamaged: boolean }
  | { readonly kind: "mixed"; readonly difference: string };

/** The versions that a server's database names for a path: the live one, a download, the newest ever served, and a tombstone. */
export type Records = Readonly<Record<"committed" | "pending" | "published" | "removed", Version | null>>;

/** A fault after which a host cannot trust a part of its environment. */
export type Impairment =
  | "disk_error" // a call failed, written data was lost, or a volume hides files
  | "disk_full"
  | "disk_replaced"
  | "index_damaged"
  | "corrupt_message" // a message from or to the host was altered in transit
  | "corrupt_stream" // the same on a connection, despite the checksums of TCP
  | "byzantine";

type AtHost = { readonly host: string };
type AtPath = AtHost & { readonly path: string };

/** The fields of each kind of fact. */
type FactFields = {
  // What clients do.
  /** A client has built the index of an image that does not have the default block size. */
  indexed: { image: string; blockBytes: number };
  signed: { signature: Signature };
  record_signed: { record: SignedStatement };
  /** `isCurrent` is true if the voters have decided a conditional change, and the client knows of no later version. */
  outcome_reported: { outcome: Outcome; isCurrent: boolean; elapsedMs: number };
  /** `delete` has told its user that this server no longer serves the path. */
  deletion_confirmed: AtPath & { client: string; time: number };
  change_updated: { change: Change };
  deployment_updated: { deployment: Deployment };
  /** The command of an `upload` line has started, and has yet to scan its source. */
  upload_started: { client: string; at: number };
  /** The holder of a master key has started a `voters` command. */
  voters_ordered: { action: string; to: readonly string[]; at: number };
  /** A `voters` command has told its user that only these machines are needed any more. */
  voters_confirmed: AtHost & { machines: readonly string[]; epoch: number; startedAt: number };
  /** `kept` lists the versions that servers have reported to the client. `from` is null for an empty path. */
  rollback_planned: AtPath & {
    from: Version | null;
    target: Version;
    kept: readonly (Version & { readonly holder: string })[];
  };
  /** `--rollback-on-failure` signs a cancellation of `build`, or reports its result. */
  undo_signed: AtPath & { build: Content; cancellation: Version; survey: Survey };
  undo_ended: AtPath & { build: Content; ending: UndoEnding; survey: Survey };
  /** `rollback --from`, which names `build`, replaces one image by another. */
  recall_planned: AtPath & { build: Content; from: string; target: string; survey: Survey };
  /** It exits with status 0. An upload after the survey has reported that the servers in `unreachable` are down. */
  recall_succeeded: AtPath & { build: Content; survey: Survey; unreachable: readonly string[] };
  /** The command is that of an older client, and states neither an origin nor a commit. */
  origin_omitted: AtPath;
  watch_started: AtPath & { from: readonly string[]; polls: boolean };
  watch_status: AtPath & { condition: "live" | "outage" | "behind" };
  watch_reported: AtPath & { version: Version };

  // What servers do.
  started: AtHost;
  /** The server has shut down in an orderly way. `exited` follows, as it does after a crash. */
  stopped: AtHost;
  exited: AtHost;
  /** The server has read from its database when it last ran, and which paths its keep list protected then. */
  recovered: AtHost & { ranUntil: number | null; hadKeepList: boolean; protectedPaths: readonly string[] };
  /** The latest configuration has been sent to the running process. A busy one can have several in its queue. */
  reload_queued: AtHost;
  /** The running process has received the next of those configurations, or its first one. */
  reloaded: AtHost;
  /** The server has read the voters of its main directory from its database, or starts to write them. */
  votes_loaded: AtHost & { state: VoterState };
  votes_stored: AtHost & { state: VoterState };
  /** The policy of the main directory is durable. */
  policy_saved: AtHost & { signatures: number; environment: string | null };
  /** A record is durable in the server's log. */
  record_saved: AtPath & { statement: Statement };
  verifying: AtPath & { version: Version };
  /** The server has admitted a version, and starts to write it to its database. */
  recording: AtPath & { version: Version };
  /** The server has told a client that the upload is durably recorded. */
  accepted: AtPath & { version: Version };
  /** `client` names the command whose upload it is, or is null for the offer of a peer. */
  rejected: AtPath & { image: string; reason: string; client: string | null };
  downloading: AtPath & { version: Version };
  superseded: AtPath & { image: string };
  aborted: AtPath & { image: string; reason: string };
  /** `version` is null if the database does not name the tree's image. Except by `server`, the tree may be unchanged. */
  tree_changed: AtPath & {
    tree: Tree;
    version: Version | null;
    by: "server" | "power_cut" | "fault" | "recovery";
  };
  /** The server has finished a download, or has stored a newer signature of its current image. */
  committed: AtPath & { version: Version; isDownload: boolean };
  /** The server has recorded that it keeps a version that is no longer live. */
  kept: AtPath;
  receipt_sent: AtPath & { image: string };
  hook_started: AtPath & { hook: HookEvent; image: string; tree: Tree };
  /** For an `after` hook with services, this is the result that the server reports. */
  hook_ended: AtPath & { hook: HookEvent; image: string; result: "ok" | "refused" | "failed" };
  /** The `after` command has exited, whatever the server concludes from that. */
  after_exited: AtPath & { image: string; isOk: boolean };
  /** An `after` hook with services has run to its end without a result, because its version was replaced meanwhile. */
  after_overtaken: AtPath;
  /** The `after` command runs again, because a repair or a restore has replaced the tree. Its result gates nothing. */
  repair_hook_started: AtPath & { image: string; tree: Tree };
  repair_hook_ended: AtPath & { image: string; result: "ok" | "refused" | "failed" };
  unit_changed: AtHost & { unit: string; event: UnitEvent };
  damage_reported: AtPath;
  /** A queued removal was decided together with the previous one, and has waited for the disk. */
  removing: AtPath & { version: Version; isQueued: boolean };
  /** The server applies a deletion to a path of which it has no version. */
  setting_aside: AtPath & { deletedAt: number };
  removed: AtPath & { version: Version };

  // What operators and faults do.
  configured: AtHost & { config: NodeSpec };
  /** `text` is null if the file is unreadable. */
  keep_list_read: AtHost & { text: string | null };
  /** The tree was restored without its modification times. */
  times_lost: AtPath;
  clock_stepped: AtHost & { ms: number };
  /** The fault can have effects until the time `until`. */
  impaired: AtHost & { impairment: Impairment; until: number };
  /** A file of a live or hidden tree was modified. An edit also changes its timestamps, unlike bit rot. */
  /** The file `inode` has received a clone of data from the file `source`, with any damage. */
  file_cloned: AtHost & { inode: number; source: number };
  file_damaged: AtHost & { inode: number; isEdit: boolean };
  /** `origin` names the server whose disk was cloned. */
  disk_replaced: AtHost & { origin: string | null };
};

export type Fact<Kind extends keyof FactFields = keyof FactFields> = {
  [Each in Kind]: { readonly kind: Each } & Readonly<FactFields[Each]>;
}[Kind];

/** Orders versions by timestamp, then by image ID. Null is older than every version. */
export function isOlder(a: Version | null, b: Version | null): boolean {
  if (a === null || b === null) return b !== null;
  return a.timestamp < b.timestamp || (a.timestamp === b.timestamp && a.image < b.image);
}

export function isSame(a: Version | null, b: Version | null): boolean {
  return a?.timestamp === b?.timestamp && a?.image === b?.image;
}

export function newestOf(...versions: readonly (Version | null)[]): Version | null {
  return versions.reduce((a, b) => (isOlder(a, b) ? b : a), null);
}

export function imageOf(tree: Tree): string | null {
  return tree.kind === "image" ? tree.image : null;
}

export function isSameTree(a: Tree, b: Tree): boolean {
  return JSON.stringify(a) === JSON.stringify(b);
}

export function isSameStatement(a: Statement, b: Statement): boolean {
  return (
    a.kind === b.kind &&
    a.time === b.time &&
    a.image === b.image &&
    a.expires === b.expires &&
    a.environment === b.environment
  );
}
