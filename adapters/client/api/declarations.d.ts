/**
 * The public interface of the package `ciruela`. `docs/reference/library.md` describes it.
 *
 * The build ships this file as it is, apart from the list of reason codes, so it must not import anything. Its names are frozen.
 */
/// <reference lib="esnext.disposable" />

/**
 * Loads the keys and settings for one cluster. It contacts no server, so an application can start while the cluster is down.
 *
 * @example
 * await using cluster = await connect({ hosts: ["web1"], key: "deploy.key" });
 * await cluster.deploy("/site/current", { directory: "build" });
 */
export function connect(options: ConnectOptions): Promise<Cluster>;

export interface ConnectOptions {
  /** Servers of one cluster, as `HOST` or `HOST:PORT`. The client discovers the others. Give either `hosts` or `project`. */
  readonly hosts?: readonly string[] | undefined;
  /** The path of a project file, such as `ciruela.yaml`. Its target supplies the hosts and the defaults of other options. */
  readonly project?: string | undefined;
  /** The target of the project file. The default is `$CIRUELA_TARGET`, or the file's default target. */
  readonly target?: string | undefined;
  /**
   * An OpenSSH private key, as a file name or as the file's content, or a list of them. The default is that of the command line:
   * `$CIRUELA_KEY`, the files in `~/.ssh`, or ssh-agent. An explicit `undefined` selects it too, with the warning `undefined_key`.
   */
  readonly key?: string | Uint8Array | readonly (string | Uint8Array)[] | undefined;
  /** The passphrase of an encrypted key. The library never prompts. */
  readonly passphrase?: string | undefined;
  /** The fingerprint of a closed cluster's key, or a file that contains it. The default is `$CIRUELA_CLUSTER`, or the key seen first. */
  readonly cluster?: string | undefined;
  /** A file of public keys. Only versions that one of them has signed are read, changed or restored. */
  readonly trustedKeys?: string | undefined;
  /** The port for hosts that are given without one. The default is 24783. */
  readonly port?: number | undefined;
  /** The URL of an HTTP proxy, `ssh://[USER@]HOST[:PORT]`, or `""` for none. The default is `$CIRUELA_PROXY`. */
  readonly proxy?: string | undefined;
  /** Receives the warnings that the command line would print. */
  readonly onWarning?: ((warning: Warning) => void) | undefined;
}

/**
 * Every method rejects with a `CiruelaError`, except that `update` and `patch` pass on the exception of your function. Calls may overlap.
 * The `update` and `patch` calls for one path take turns.
 */
export interface Cluster extends AsyncDisposable {
  /**
   * Makes `source` the whole content of `path` on every server, atomically. With a project file, `path` and `source` default to those
   * of its target.
   */
  deploy(path?: string, source?: Source, options?: DeployOptions): Promise<Deployment>;
  /**
   * Changes or adds one file of a deployed path with a compare-and-swap. `change` receives the current content, or undefined if the file
   * does not exist. If another change wins, `change` is called again with the new content.
   */
  update(
    path: string,
    file: string,
    change: Change<string>,
    options?: UpdateOptions & { readonly binary?: false },
  ): Promise<Update>;
  update(
    path: string,
    file: string,
    change: Change<Uint8Array>,
    options: UpdateOptions & { readonly binary: true },
  ): Promise<Update>;
  /**
   * Applies edits to a deployed path in order, as one version, with a compare-and-swap. To derive them from the current files, pass a
   * function. If another change wins, the edits are applied to the new version, and the function is called again.
   */
  patch(path: string, edits: readonly Edit[] | EditFunction, options?: PatchOptions): Promise<Update>;
  /** Cancels a version that is not yet live on every server. The result describes the version that the servers keep or return to. */
  stopRollout(path: string, options?: StopOptions): Promise<Deployment>;
  /** Deploys a rejected or cancelled version again, without its source. Without `canary`, it goes to all servers at once. */
  retryRollout(path: string, options?: RetryOptions): Promise<Deployment>;
  /** Makes an earlier version current again. By default, that is the previous version. */
  rollback(path: string, options?: RollbackOptions): Promise<Deployment>;
  /** Deploys a version of the path `from` to the path `to`, with its message and metadata, and without its source. */
  promote(from: string, to: string, options?: PromoteOptions): Promise<Deployment>;
  /** Deletes a path from every server, including those that are down now. */
  delete(path: string, options?: DeleteOptions): Promise<Deletion>;
  /** Approves images for a path, in a directory with `required-signatures`. `"delete"` approves its deletion. */
  approve(path: string, images: string | readonly string[], options?: ApproveOptions): Promise<Approval>;
  /**
   * Downloads and verifies one file of the newest version, as UTF-8 text or, with `binary`, as bytes. If most servers are unreachable, the
   * version can be outdated.
   */
  read(path: string, file: string, options?: ReadOptions & { readonly binary?: false }): Promise<string>;
  read(path: string, file: string, options: ReadOptions & { readonly binary: true }): Promise<Uint8Array>;
  /** Downloads and verifies a whole version. `directory` must not exist, and appears only once it is complete. */
  get(path: string, directory: string, options?: ReadOptions): Promise<Download>;
  /** Lists the files, directories and symbolic links of a version. */
  list(path: string, options?: ReadOptions): Promise<Listing>;
  /**
   * Yields the current version, and then each newer one, as soon as a server has committed it. It skips versions that are replaced in the
   * meantime, and continues with another server if one fails. The loop ends when `signal` is aborted or the cluster is closed.
   */
  watch(path: string, options?: WatchOptions): AsyncGenerator<Version, void, undefined>;
  /** Returns the state of every server, for one path or base directory, or for all paths. */
  status(path?: string, options?: CallOptions): Promise<ServerStatus[]>;
  /** Lists the current and kept versions, newest first. */
  history(path: string, options?: CallOptions): Promise<HistoryEntry[]>;
  /** Lists the deployments, rollbacks, deletions and approvals of a path or a base directory, newest first. */
  log(path: string, options?: LogOptions): Promise<LogEntry[]>;
  /** Compares two versions. By default, it compares the previous version with the current one. */
  diff(path: string, options?: DiffOptions): Promise<Diff>;
  /** Interrupts the running calls and closes their connections. */
  close(): Promise<void>;
}

export type Content = string | Uint8Array;
export type Change<Old> = (old: Old | undefined) => Content | Promise<Content>;
/** A local directory, or the content of each file by its path, such as `{ "en/index.html": html }`. */
export type Source = { readonly directory: string } | { readonly files: Readonly<Record<string, Content>> };

/** `remove`, `rename` and `copy` also take a directory. Their source must exist, and `to` must not. Missing parents are created. */
export type Edit =
  /** Adds or overwrites a file. An existing file keeps its executable bit. */
  | { readonly put: string; readonly content: Content }
  | { readonly remove: string }
  | { readonly rename: string; readonly to: string }
  | { readonly copy: string; readonly to: string }
  | { readonly chmod: string; readonly executable: boolean };
export type EditFunction = (current: Snapshot) => readonly Edit[] | Promise<readonly Edit[]>;

/** The version that a patch will replace. It can be read until the function that received it has finished. */
export interface Snapshot extends Listing {
  /** Returns the content of a file in this version, or undefined if the file does not exist. */
  read(this: void, file: string, options?: { readonly binary?: false }): Promise<string | undefined>;
  read(this: void, file: string, options: { readonly binary: true }): Promise<Uint8Array | undefined>;
}

export interface DryRunOptions {
  /** Changes nothing. The call resolves with what it would do, or rejects with the error that it predicts. */
  readonly dryRun?: boolean | undefined;
}

export interface CallOptions {
  /** Interrupts the call, which then rejects with the code `interrupted`. */
  readonly signal?: AbortSignal | undefined;
  /** The deadline of each step, such as the wait for earlier calls or an upload. The default is 30 minutes, or one minute for a small read. */
  readonly timeoutMs?: number | undefined;
}

/** The annotations to record with a change. The message and the metadata may have 4,096 bytes together. */
export interface RecordOptions {
  readonly message?: string | undefined;
  readonly meta?: Readonly<Record<string, string>> | undefined;
  /** The environment to sign for. The default is that of the target. */
  readonly environment?: string | undefined;
}

export interface ExpiryOptions {
  /** Deletes the path after this time, unless it is deployed again. */
  readonly expiresMs?: number | undefined;
  /** Proceeds even if servers without support for records would keep serving the path. */
  readonly allowOlderServers?: boolean | undefined;
}

export interface WriteOptions extends CallOptions, RecordOptions {
  /**
   * How many servers must confirm the version. By default, `deploy` needs all or, after 30 seconds, three quarters and at least three. A
   * compare-and-swap needs a majority, and every server that is up. `auto` is like `majority`, but one server of a pair is enough
   * if the other is down.
   */
  readonly confirm?: "all" | "majority" | "auto" | number | undefined;
  /** Called about once a second, and when the upload ends. */
  readonly onProgress?: ((progress: Progress) => void) | undefined;
}

export interface DeployOptions extends DryRunOptions, WriteOptions, ExpiryOptions {
  /** Set it to false to record no Git commit. With a project file, a deployment of a directory records one by default. */
  readonly git?: boolean | undefined;
  /**
   * What happens if the path has another version: `replace` (the default) replaces it, `append` fails, and `append_weak` keeps it.
   * Each server checks this alone, so it is no compare-and-swap.
   */
  readonly mode?: "replace" | "append" | "append_weak" | undefined;
  /** Makes the deployment a compare-and-swap, which fails unless the current version has this full image ID. */
  readonly oldImage?: string | undefined;
  /** Rolls out in steps, such as `"1,10%,all"` or `"web1,all"`. `"all"` uses no canaries. `deploy` and `promote` default to the target's `canary`. */
  readonly canary?: string | undefined;
  /** Patterns in gitignore syntax for the files of `directory` to leave out, in addition to those in `.ciruelaignore`. */
  readonly exclude?: readonly string[] | undefined;
  /** Patterns in gitignore syntax for the files to mark as executable. */
  readonly executable?: readonly string[] | undefined;
  /**
   * Patterns in gitignore syntax for the assets that pages refer to, such as `"assets/**"`, in addition to those of the target. Every server
   * serves the new ones before any server switches, and keeps the old ones. It applies only to the mode `replace`.
   */
  readonly retain?: readonly string[] | undefined;
  /** How long a retained file stays after it has left the live version. The default is the target's `retain-for`, or else 24 hours. */
  readonly retainForMs?: number | undefined;
  /** Removes all retained files, and deploys in one step. */
  readonly dropRetained?: boolean | undefined;
  /** Allows a source without files, or with only dangling links, to replace a version that has files. */
  readonly allowEmpty?: boolean | undefined;
  /** Deploys the targets of the relative symbolic links that leave `directory`, in place of those links. */
  readonly copyOutsideLinks?: boolean | undefined;
  /** The size of the blocks in which files are hashed. The default is the target's `block-size`, or else `auto`: the smaller one if the version fits. */
  readonly blockSize?: "32KiB" | "1MiB" | "auto" | undefined;
  /** Set it to false to read every file of `directory`, even if its size and timestamps are unchanged. */
  readonly cache?: boolean | undefined;
  /**
   * If a hook fails or a server rejects the version, returns to the previous one wherever it went live, unless a later deployment has
   * replaced it. The call still rejects.
   */
  readonly rollbackOnFailure?: boolean | undefined;
  /** Lets a compare-and-swap proceed without a majority of the voters. It can then erase a concurrent change, or be erased by one. */
  readonly withoutMajority?: boolean | undefined;
}

export interface UpdateOptions extends WriteOptions, Pick<DeployOptions, "withoutMajority"> {
  /** Fails unless the current version has this image ID or ID prefix. */
  readonly oldImage?: string | undefined;
}

export interface PatchOptions extends DryRunOptions, UpdateOptions {}

export interface StopOptions extends DryRunOptions, WriteOptions {}

export interface RetryOptions extends DryRunOptions, WriteOptions, Pick<DeployOptions, "canary"> {
  /** The image ID or ID prefix of the version to retry. The default is the last one that was rejected or cancelled. */
  readonly to?: string | undefined;
}

export interface RollbackOptions extends DryRunOptions, WriteOptions {
  /**
   * The image ID or commit that must not be live. If it is not, the call changes nothing, and its `image` is the live version, or empty
   * if the path has none.
   */
  readonly from?: string | undefined;
  /** The image ID or ID prefix of the version to restore. */
  readonly to?: string | undefined;
}

export interface PromoteOptions
  extends DryRunOptions,
    WriteOptions,
    ExpiryOptions,
    Pick<
      DeployOptions,
      "mode" | "canary" | "retain" | "retainForMs" | "dropRetained" | "withoutMajority" | "allowEmpty"
    > {
  /** The cluster that has the path `from`, as returned by `connect`. The default is this one. */
  readonly source?: Cluster | undefined;
  /** The image ID or ID prefix of a kept version. The default is the current version. */
  readonly version?: string | undefined;
}

export interface DeleteOptions
  extends DryRunOptions,
    CallOptions,
    RecordOptions,
    Pick<ExpiryOptions, "allowOlderServers"> {
  /** Succeeds if no server has the path. */
  readonly ifExists?: boolean | undefined;
}

export interface ApproveOptions extends DryRunOptions, CallOptions, RecordOptions {
  /** How long the approval can be used. The default is 24 hours, and the limit is 30 days. */
  readonly validForMs?: number | undefined;
}

export interface LogOptions extends CallOptions {
  /** Checks each signature. The option `trustedKeys` of `connect` implies it. */
  readonly verify?: boolean | undefined;
}

export interface ReadOptions extends CallOptions {
  /** The image ID or ID prefix of a kept version. The default is the current version. */
  readonly version?: string | undefined;
}

export interface WatchOptions extends Pick<CallOptions, "signal"> {
  /** Skips the version that is deployed when the loop starts. */
  readonly onlyNew?: boolean | undefined;
}

export interface DiffOptions extends CallOptions {
  /** The image ID or ID prefix of the older version. The default is the version before `to`. */
  readonly from?: string | undefined;
  /** The image ID or ID prefix of the newer version. The default is the current version. */
  readonly to?: string | undefined;
}

export interface Server {
  /** The IP address and port, or null if the server's name does not resolve. */
  readonly address: string | null;
  readonly hostname: string | null;
  readonly machineId: string | null;
}

export interface Progress {
  /** `scan` while the source is read, and then `upload`. */
  readonly phase: "scan" | "upload";
  /** The bytes that have been read or requested so far. Servers request only the blocks that they are missing. */
  readonly bytes: number;
  readonly bytesTotal: number;
  /** The servers that have the version. */
  readonly servers: readonly Server[];
}

export interface Deployment {
  readonly path: string;
  /** The image ID of your content, even if `append_weak` kept another version. */
  readonly image: string;
  /** False if nothing was deployed: it was a dry run, `append_weak` kept another version, or the target of a rollback was already current. */
  readonly deployed: boolean;
  /** The servers that have the version. The list is empty if nothing was deployed. */
  readonly servers: readonly Server[];
  /** The servers that do not have it yet. They catch up without the client. */
  readonly missing: readonly Server[];
  /** The bytes that the client sent, after compression. */
  readonly sentBytes: number;
  /** The number of files that `deploy` has removed. Absent if there are none, or the servers are too old to report it. */
  readonly removedFiles?: number;
  /** Present only after a dry run. */
  readonly preview?: Preview;
}

export interface Preview {
  /** The version that would be replaced or cancelled, or null if there is none or it cannot be read. */
  readonly oldImage: string | null;
  /** Null if the two versions cannot be compared, for example because one is still being deployed. */
  readonly changes: Diff["changes"] | null;
  /** The entries of a source directory that would be left out. */
  readonly excluded: readonly string[];
}

export interface Download {
  readonly path: string;
  readonly image: string;
  /** The absolute path of the new directory. */
  readonly directory: string;
  /** The total size of its files. */
  readonly bytes: number;
}

/** If the result is the content that a majority confirms as current, nothing is deployed, and `image` is the current version. */
export interface Update extends Deployment {
  /** How many times your function was called, or your list of edits was tried. */
  readonly attempts: number;
}

export interface Deletion {
  readonly path: string;
  /** The version that was live, or null if there was nothing to delete. */
  readonly image: string | null;
  /** The servers that have removed the path, and those that will when they return. */
  readonly servers: readonly Server[];
  readonly missing: readonly Server[];
}

export interface Approval {
  readonly path: string;
  readonly expires: Date;
  /** The servers that have stored the approval. They pass it on to the others. */
  readonly servers: readonly Server[];
}

/** The annotations that were recorded with a change. */
export interface Annotations {
  readonly message: string | null;
  /** A deployment from a Git project has `commit`, `dirty` and `git_time`, and a promotion has `promoted_from`. */
  readonly meta: Readonly<Record<string, string>>;
  readonly environment: string | null;
  /** When the path expires, or the approval. */
  readonly expires: Date | null;
}

export interface LogEntry {
  /** `deploy`, `rollback`, `retry`, `delete` or `approve`. A later release can add others. */
  readonly action: string;
  readonly path: string;
  readonly time: Date;
  readonly image: string | null;
  readonly signers: readonly {
    readonly key: string;
    readonly keyComment: string | null;
    readonly revoked: boolean;
  }[];
  /** Null unless the signatures were checked. `untrusted` means valid, but by no key in `trustedKeys`. */
  readonly signature: "valid" | "invalid" | "untrusted" | null;
  /** Absent if the change has recorded nothing. */
  readonly record?: Annotations;
}

export interface Version {
  /** Absent if the deployment has recorded nothing. */
  readonly record?: Annotations;
  readonly path: string;
  readonly image: string;
  /** The image that the loop yielded last, or null. It equals `image` if that was deployed again, as by a quick rollback. */
  readonly oldImage: string | null;
  readonly signed: Date | null;
}

/** The path of an entry starts with a slash, and is relative to the deployed directory. */
export type Entry =
  | { readonly kind: "file"; readonly path: string; readonly size: number; readonly executable: boolean }
  | { readonly kind: "directory"; readonly path: string }
  | { readonly kind: "link"; readonly path: string; readonly target: string };

export interface Listing {
  readonly image: string;
  readonly entries: readonly Entry[];
}

export interface ServerStatus extends Server {
  /** `refused` means that the server is running, but it and the client do not accept each other's keys. */
  readonly state: "up" | "unreachable" | "refused";
  /** The version of each path. During a deployment, a path also has a second entry for the version that is being downloaded. */
  readonly versions: readonly {
    readonly path: string;
    readonly image: string;
    /** A version is also `downloading` while the server repairs its files, or verifies them after a restore. */
    readonly state: "complete" | "downloading";
    readonly signed: Date | null;
  }[];
  readonly problems: readonly string[];
}

export interface HistoryEntry {
  /** Absent if the deployment has recorded nothing. */
  readonly record?: Annotations;
  readonly image: string;
  readonly current: boolean;
  /** The time of the latest signature, which a rollback renews. */
  readonly signed: Date;
  /** The public key that signed the version, and its comment on the servers. Both are null if no server reports the key. */
  readonly key: string | null;
  readonly keyComment: string | null;
  /** True if the servers no longer accept the key. */
  readonly revoked: boolean;
  /** True if the version was stopped, or failed its canary rollout. */
  readonly cancelled: boolean;
  /** True if a `check` hook rejected the version. */
  readonly rejected: boolean;
  readonly afterFailed: boolean;
  /** How many servers have the version. */
  readonly servers: number;
  /** The changes since the previous version, or null if that version is gone. */
  readonly changes: {
    readonly added: number;
    readonly changed: number;
    readonly removed: number;
    readonly bytes: number;
  } | null;
}

export interface Diff {
  readonly from: string;
  readonly to: string;
  readonly changes: readonly {
    /** A `retained` file has left the build but is still served. An `expired` one is no longer retained. `not_compared` files are equally long, but have different block sizes. */
    readonly kind:
      | "added"
      | "removed"
      | "content"
      | "mode"
      | "type"
      | "target"
      | "retained"
      | "expired"
      | "not_compared";
    readonly path: string;
    /** The sizes in the two versions. A size is null where the entry is not a file. */
    readonly oldSize: number | null;
    readonly size: number | null;
  }[];
}

export interface Warning {
  /** A code from `docs/reference/reasons.md`, or null for a warning that has none. */
  readonly code: string | null;
  readonly message: string;
}

/** A code from `docs/reference/reasons.md`. A newer server can return one that is not listed. */
export type ReasonCode = string;

/**
 * What a failed call has done to the path.
 *
 * - `not_applied`: the change is not live, and never will be. It is safe to repeat.
 * - `applied`: the change is live on at least one server, although the call did not meet its other conditions.
 * - `unknown`: the change may have taken effect, or may still do so. Repeating an `update` or `patch` can apply it twice.
 */
export type Outcome = "not_applied" | "applied" | "unknown";

export class CiruelaError extends Error {
  constructor(
    code: ReasonCode,
    message: string,
    options?: {
      readonly outcome?: Outcome;
      readonly cause?: unknown;
      readonly imagesToApprove?: readonly string[] | undefined;
    },
  );
  readonly name: "CiruelaError";
  readonly code: ReasonCode;
  readonly outcome: Outcome;
  /** If the servers rejected a version for want of an approval, the image IDs to pass to `approve`. */
  readonly imagesToApprove?: readonly string[];
  /** Set if `rollbackOnFailure` has returned every responding server to the previous version. */
  readonly rolledBack?: true;
}
