/** State of the records: the log of each directory, the work that it causes, and its reconciliation with peers. */
import type { Address, ConnId, MonoMs, Now, VPath } from "../../../core/model/ids.ts";
import { keyOf } from "../../../core/model/ids.ts";
import type { SignedRecord } from "../../../core/model/record.ts";
import { createRecordLog, EMPTY_LOG_DIGEST, type RecordLog } from "../../../reconciliation/record-log.ts";
import type { EnforcedPolicy } from "../../../storage/database/record-files.ts";
import type { Requester } from "./serving.ts";

export type DirectoryLog = {
  readonly log: RecordLog;
  /** False if the stored log could not be read. It is then never written, because that would replace its files. */
  readonly isReadable: boolean;
  /** Null if the directory has never had a policy. */
  policy: EnforcedPolicy | null;
  /** The buckets that differ from their files, and whether the policy does. */
  readonly unsaved: Set<number>;
  isPolicyUnsaved: boolean;
  /** The buckets of the write that is in flight, or null. */
  saving: ReadonlySet<number> | null;
  /** The latest write, if it has failed, and the time of the next attempt. The uploads from `nextTicket` on have arrived since. */
  failure: { readonly code: string; retryAt: MonoMs; readonly nextTicket: number } | null;
  /** The clients whose response waits for a bucket to be durable. */
  waiting: readonly { readonly requester: Requester; readonly buckets: readonly number[] }[];
  /** The number of oldest entries that the last trim had to keep, and when to examine them again. */
  pinned: { readonly count: number; readonly until: MonoMs };
};

/** One request of a reconciliation, with the digest that the peer has reported for what it asks. */
export type LogQuery = {
  readonly directory?: string;
  readonly buckets?: readonly number[];
  readonly expected: string | null;
};

export type LogReconciliation = {
  readonly address: Address;
  readonly conn: ConnId;
  readonly queries: LogQuery[];
  /** True while a request is in flight, or the signatures of its response are being verified. */
  isBusy: boolean;
  /** The digests that count as reconciled at the end. Null if the peer's log has changed meanwhile, or a record was forged. */
  covered: string[] | null;
};

export type RefusedRemoval = {
  readonly time: number;
  reason: string;
  /** Null for a deletion. */
  readonly expires: number | null;
  /** True if a peer has removed the path. Until then, peers are queried with a backoff. */
  isApplied: boolean;
  queryAt: MonoMs;
  queries: number;
};

export type RecordsState = {
  readonly directories: Map<string, DirectoryLog>;
  /** The digest of all logs. */
  digest: string;
  /** The digests of sets whose every record we have stored or refused, oldest first. They are forgotten at `forgetAt`. */
  readonly reconciled: Map<string, true>;
  forgetAt: MonoMs;
  /** The unreconciled digests that peers have reported since the last gossip round. */
  readonly reported: Map<Address, string>;
  reconciliation: LogReconciliation | null;
  /** The number of batches from peers whose signatures are being verified. */
  verifying: number;
  /** Offers wait for those batches until this time, so that a peer that keeps sending records cannot starve them. */
  offersHeldUntil: MonoMs;
  /** The paths at which a deletion or an expiry may have something left to remove. */
  readonly removable: Set<VPath>;
  /** True if `removable` must be examined before the next gossip round. */
  isRemovalDue: boolean;
  /** By path, the latest deletion or expiry that we have not applied, and that no live version has superseded. */
  readonly refusedRemovals: Map<VPath, RefusedRemoval>;
  /** The `PATH IMAGE` of peers' approvals whose key we do not accept. They are unverified, and only explain a rejection. */
  readonly refusedApprovals: Map<string, true>;
  /** The state for which the approvals of the live versions were last examined. Null after a change of keys or policy. */
  approvalsCheckedFor: string | null;
  /** The clocks at start-up, which limit how far a later jump of the wall clock is believed. */
  readonly startedAt: Now;
};

export type RecordSource =
  | { readonly kind: "client"; readonly requester: Requester; readonly path: VPath }
  | { readonly kind: "peer"; readonly address: Address; readonly reconciliation: LogReconciliation | null };

export type RecordsOperation =
  | { readonly kind: "peer_history"; readonly address: Address; readonly refusal: RefusedRemoval }
  | { readonly kind: "save_log"; readonly key: string; readonly directory: DirectoryLog }
  | {
      readonly kind: "verify_records";
      readonly records: readonly SignedRecord[];
      readonly source: RecordSource;
    };

export type RecordsTag = { readonly kind: "records"; readonly reconciliation: LogReconciliation };

/** Reconciled digests are forgotten this often, so that a peer that withheld records cannot hide them permanently. */
const RECONCILED_MS = 3_600_000;

export function createRecordsState(now: Now): RecordsState {
  return {
    directories: new Map(),
    digest: EMPTY_LOG_DIGEST,
    reconciled: new Map(),
    forgetAt: (now.mono + RECONCILED_MS) as MonoMs,
    reported: new Map(),
    reconciliation: null,
    verifying: 0,
    offersHeldUntil: now.mono,
    removable: new Set(),
    isRemovalDue: false,
    refusedRemovals: new Map(),
    refusedApprovals: new Map(),
    approvalsCheckedFor: null,
    startedAt: now,
  };
}

const NO_LOG = createRecordLog();

/** Returns the log of the directory that contains `path`. It is empty if the directory is not served. */
export function logAt({ directories }: RecordsState, path: VPath): RecordLog {
  return directories.get(keyOf(path))?.log ?? NO_LOG;
}

/** Makes peers' logs be compared again, because a record that was refused may now be acceptable. */
export function forgetReconciledLogs(state: RecordsState, now: Now): void {
  state.reconciled.clear();
  state.forgetAt = (now.mono + RECONCILED_MS) as MonoMs;
  if (state.reconciliation !== null) state.reconciliation.covered = null;
}

export function checkRemovalSoon(state: RecordsState, path: VPath): void {
  if (!logAt(state, path).removals.has(path)) return;
  state.removable.add(path);
  state.isRemovalDue = true;
}
