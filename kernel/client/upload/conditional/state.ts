/** The uploader's state for a conditional change, which is an upload that names the image it expects to replace. */
import type { ChangeOutcome } from "../../../boundary/upload-events.ts";
import { nextUint32, type Prng } from "../../../core/base/prng.ts";
import type { Address, ConnId, ImageId, MonoMs, MachineId } from "../../../core/model/ids.ts";
import type { MissingMajority, UnguardedReason } from "../../../core/model/votes.ts";
import type { OutcomeResponse, ReceiptCount } from "../../../core/wire/messages/vote-types.ts";
import { VOTE_ID_BYTES } from "../../../core/wire/vote-codec.ts";

/** How long the entry server first waits for a majority. The wait doubles, so that slow links succeed too. */
export const MAJORITY_WAIT_MS = 3_000;

export type QueryResult = OutcomeResponse | { readonly kind: "error"; readonly reason: string };

export type ConditionState = {
  /** Identifies the change to the voters, across all of its signatures. */
  readonly attempt: string;
  /** Why the upload proceeds without the guarantee, or null while it has it. A rollout's final signature needs none. */
  unguarded: UnguardedReason | "final_signature" | null;
  /** The next request, or `sign` while a new signature is being made. Null if there is nothing to find out. */
  next: "offer" | "query" | "sign" | null;
  nextAt: MonoMs;
  /** The request that is in flight. There is at most one, so that a refusal is final. */
  inFlight: { readonly kind: "offer" | "query"; readonly conn: ConnId } | null;
  /** True if a receipt or an abort arrived during the query in flight, whose response may be outdated. */
  hasNews: boolean;
  /** The version on which the next offer is based. It is our own if we only sign it again. */
  base: { readonly image: ImageId; readonly timestamp: number | null };
  /** The timestamp of our first signature, or null before it. */
  firstSignedAt: number | null;
  /** The range of our timestamps that may have been published, or null if none can have been. */
  published: { readonly first: number; readonly last: number } | null;
  /** True if a majority has reserved the current signature. It may then be offered to any server without a condition. */
  isReserved: boolean;
  /** The cluster ID of the voters that made the latest reservation, or null before it and with older servers. */
  cluster: string | null;
  /** True if the entry server may not know all running servers yet, so that a survey must find them. */
  hasUnseenPeers: boolean;
  /** The latest count that each voter has reported in its receipt. */
  readonly counts: Map<MachineId, ReceiptCount>;
  /** The servers that have a later version than the current signature. */
  readonly overtaken: Set<Address>;
  /** True if the cluster stopped voting after the change was made, so that no query can name a later version. */
  hasVotingEnded: boolean;
  /** The servers to use for the next request if one of them can be reached. */
  preferred: readonly Address[];
  /** When each server last failed to obtain a response from a majority. */
  readonly failedAt: Map<Address, MonoMs>;
  waitMs: number;
  /** For how long queries have shown nothing that could decide the change, and the latest such response. */
  stall: Readonly<{ elapsedMs: number; at: MonoMs; address: Address; result: QueryResult }> | null;
  /** The missing voters according to the latest response, or null if it came from a majority. */
  noMajority: MissingMajority | null;
  hasReportedNoMajority: boolean;
  /** Null until the outcome is certain, or certain to stay unknown. */
  outcome: ChangeOutcome | null;
};

export function createConditionState(
  oldImage: ImageId,
  attempt: string | undefined,
  prng: Prng,
  isFinalSignature: boolean = false,
): ConditionState {
  const randomWord = (): string => nextUint32(prng).toString(16).padStart(8, "0");
  return {
    attempt: attempt ?? Array.from({ length: VOTE_ID_BYTES / 4 }, randomWord).join(""),
    unguarded: isFinalSignature ? "final_signature" : null,
    next: "offer",
    nextAt: 0 as MonoMs,
    inFlight: null,
    hasNews: false,
    base: { image: oldImage, timestamp: null },
    firstSignedAt: null,
    published: null,
    isReserved: false,
    cluster: null,
    hasUnseenPeers: false,
    counts: new Map(),
    overtaken: new Set(),
    hasVotingEnded: false,
    preferred: [],
    failedAt: new Map(),
    waitMs: MAJORITY_WAIT_MS,
    stall: null,
    noMajority: null,
    hasReportedNoMajority: false,
    outcome: null,
  };
}

/** Returns the state of a conditional change that has the guarantee, and null for any other upload. */
export function guardedConditionOf({
  condition,
}: {
  readonly condition: ConditionState | null;
}): ConditionState | null {
  return condition?.unguarded === null ? condition : null;
}

/** Returns the outcome to report when the upload ends. */
export function finalOutcomeOf({ outcome, published, inFlight }: ConditionState): ChangeOutcome {
  return outcome ?? { kind: published === null && inFlight?.kind !== "offer" ? "not_made" : "unknown" };
}
