/** The messages of the `votes` feature, and their encoding. `docs/dev/votes.md` describes how they are used. */
import { GRANTS_MAX, UNGUARDED_REASONS, VOTER_ABSENCES, VOTERS_MAX } from "../../model/votes.ts";
import {
  type Decoded,
  listOf,
  nullable,
  oneOf,
  optional,
  type Struct,
  struct,
  union,
  withDefault,
} from "../cbor/schema.ts";
import {
  fixedHex,
  flag,
  image,
  machine,
  path,
  shortText,
  signature,
  unsigned,
} from "../cbor/value-codecs.ts";
import { address, ballot, epoch, grant, id, proposal, version, VOTE_RECORD } from "../vote-codec.ts";

/** Maximum number of records in the response to a `copy` operation. */
export const RECORDS_PER_COPY = 32;
const LISTED_ADDRESSES_MAX = 16;
/** Maximum numbers of machines and versions about which a `status` operation asks. */
export const STATUS_MACHINES_MAX = 32;
export const STATUS_VERSIONS_MAX = 256;
const PUBLIC_KEY_BYTES = 32;

/** Stands for this or a later version of the path. A null `version` stands for any. */
const pathVersion = struct({ path, version: nullable(version) });
export type PathVersion = Decoded<typeof pathVersion>;

/** The part of the response to `status` that the `membership` feature adds. */
const memberStatus = struct({
  hostname: shortText,
  isFetching: flag,
  /** The size up to which the responder supports automatic changes, or 0 if it supports none. */
  voterCount: unsigned,
  /** The requested machines that the responder lists, and the paths of the requested versions that it holds. */
  listed: listOf(machine, STATUS_MACHINES_MAX),
  held: listOf(path, STATUS_VERSIONS_MAX),
  /** True if no failed lookup explains an omission from `listed`. */
  isListComplete: withDefault(flag, false),
  /** True if the servers chose the responder's list themselves, and it has no record of a conditional change. */
  isProvisional: withDefault(flag, false),
  /** True if the responder consents to a dissolution. Present only if the request's epoch allows one. */
  supportsDissolution: optional(flag),
});
export type MemberStatus = Decoded<typeof memberStatus>;

/** The signatures of one change that may have been published. Their timestamps lie between `first` and `last`. */
const attempt = struct({ id, first: unsigned, last: unsigned });
export type ChangeAttempt = Decoded<typeof attempt>;

/** States that one of the `size` voters of an epoch has counted a version, which it had granted only to this attempt. */
export const RECEIPT_COUNT = struct({ epoch: id, size: unsigned, timestamp: unsigned, attempt: id });
export type ReceiptCount = Decoded<typeof RECEIPT_COUNT>;

/** A request from one server to another. `path` is a configured directory, or an image path for operations on one. */
export const VOTE_REQUEST = {
  path,
  epoch: nullable(epoch),
  operation: union({
    status: {
      sender: machine,
      /** After a reset, the voters that the sender polls without listing them, if any. Older releases ignore it. */
      unlisted: optional(listOf(machine, STATUS_MACHINES_MAX)),
      machines: withDefault(listOf(machine, STATUS_MACHINES_MAX), []),
      versions: withDefault(listOf(pathVersion, STATUS_VERSIONS_MAX), []),
    },
    /** `key` is the hex public key that made the signature, which spares the voter a search. */
    reserve: { grant, key: fixedHex(PUBLIC_KEY_BYTES), signature },
    /** The proposer will not publish this version for now, so other changes need not wait for it. */
    release: { version },
    /** Reads the path's state. The voter grants nothing more to `attempt` up to its last timestamp. */
    read: { attempt: nullable(attempt) },
    prepare: { ballot, isForced: flag },
    accept: { proposal, isForced: flag },
    /** Reads the records of the paths that sort after `after`. */
    copy: { after: nullable(path) },
  }),
};
export type VoteRequest = Struct<typeof VOTE_REQUEST>;
export type VoteOperation = VoteRequest["operation"];

const RESERVATION_VERDICTS = [
  "granted",
  "wait", // the version of an earlier grant is still being replicated
  "stale_time", // a later timestamp is reserved
  "stale_base", // the voter has a version that is greater than the base
] as const;
export type ReservationVerdict = (typeof RESERVATION_VERDICTS)[number];

const PATH_READING = {
  /** `base` includes the committed version, and `grants` is limited to those that concern the attempt. */
  record: VOTE_RECORD,
  counted: listOf(version, GRANTS_MAX),
  /** The version that the voter is downloading, if a client or peer can supply it. */
  arriving: nullable(version),
  /** True if the voter is holding the path for a granted version. */
  isHeld: flag,
};
export type PathReading = Struct<typeof PATH_READING>;

export const VOTE_RESPONSE = {
  machine,
  token: id,
  /** The responder's epoch if it is greater than the one in the request. */
  newerEpoch: nullable(epoch),
  /** The IDs of the responder's epoch, and of the last one in which it was active. */
  epochId: nullable(id),
  activeIn: nullable(id),
  /** The responder's cluster ID, if the epoch in the request belongs to another cluster. */
  otherCluster: nullable(id),
  /** The responder's pinned list, or else its current one. It is set at least in the response to `status`. */
  wanted: nullable(struct({ machines: listOf(machine, VOTERS_MAX), size: unsigned })),
  /** False if the requester is not one of the responder's peers, and so may not change its epoch. */
  isListed: flag,
  result: union({
    /** The operation has no result, or the responder abstains from it. */
    none: {},
    /** Older releases rank themselves by `listedAs`, the addresses under which the responder lists the sender. */
    status: { listedAs: listOf(address, LISTED_ADDRESSES_MAX), member: nullable(memberStatus) },
    reservation: { verdict: oneOf(RESERVATION_VERDICTS) },
    reading: PATH_READING,
    /** The acceptor's state after a `prepare` or `accept`. The request succeeded if `promised` is its ballot. */
    ballot: { promised: ballot, accepted: nullable(proposal) },
    records: { records: listOf(VOTE_RECORD, RECORDS_PER_COPY) },
  }),
};
export type VoteResponse = Struct<typeof VOTE_RESPONSE>;
export type VoteResult = VoteResponse["result"];

/** The extra field with which a client sends a conditional `ReplaceDir`. */
export const CHANGE_OPTIONS = struct({
  attempt: id,
  /** If set, the version of `old_image` must have exactly this timestamp. */
  oldTimestamp: nullable(unsigned),
  /** How long the server waits for a majority before it responds. */
  waitMs: unsigned,
  /** True if the client has accepted that the change gets no reservation. */
  isUnguarded: flag,
});
export type ChangeOptions = Decoded<typeof CHANGE_OPTIONS>;

/** Notifies a client that a majority has reserved the signature in its offer. Requires `early-offers`. */
export const RESERVATION_NOTICE = { attempt: id, timestamp: unsigned, cluster: optional(id) };

const missingVoter = struct({
  name: shortText,
  address: nullable(address),
  cause: oneOf(VOTER_ABSENCES),
  isSlow: optional(flag),
});
const WITHOUT_MAJORITY = {
  unguarded: { reason: oneOf(UNGUARDED_REASONS) },
  no_majority: { epoch: unsigned, size: unsigned, missing: listOf(missingVoter, VOTERS_MAX) },
  /** Nothing was stored, and the same signature may succeed later. */
  busy: {},
};

/** The extra field in the response to a `ReplaceDir` that had `ChangeOptions`. */
export const RESERVATION_STATUS = union({
  /** Only older releases set `isDisputed`, if the servers disagree on the next voter list. */
  reserved: { isDisputed: flag, cluster: optional(id) },
  ...WITHOUT_MAJORITY,
});
export type ReservationStatus = Decoded<typeof RESERVATION_STATUS>;

/** A client's request for the newest version among the voters, and for the outcome of its change. */
export const OUTCOME_REQUEST = {
  path,
  attempt: nullable(attempt),
  waitMs: unsigned,
  /** The cluster ID of the voters that have reserved the change. Other voters would find no grant, and declare it lost. */
  cluster: optional(id),
};
export type OutcomeRequest = Struct<typeof OUTCOME_REQUEST>;

const CHANGE_VERDICTS = [
  "made", // a decided version descends from the change
  "lost", // no signature of the attempt is in the result, or ever will be
  "open",
  "blocked", // open, and a later reservation prevents the voters from counting the change
  "unknown", // the voters have forgotten the grants, or cannot tell them from those of an equal change
] as const;
export type ChangeVerdict = (typeof CHANGE_VERDICTS)[number];

const locatedVersion = struct({
  timestamp: unsigned,
  image,
  /** A listed server that has the version, or null if the client should stay with the responding server. */
  address: nullable(address),
  /** True if the version was reserved by the attempt in the request. */
  isOwn: flag,
});
export type LocatedVersion = Decoded<typeof locatedVersion>;

export const OUTCOME_RESPONSE = union({
  read: {
    /** `lost` if the request named no attempt. */
    verdict: oneOf(CHANGE_VERDICTS),
    newest: nullable(locatedVersion),
    /** A version greater than `newest` that is being downloaded. */
    arriving: nullable(locatedVersion),
    reserved: unsigned,
    isHeld: flag,
  },
  ...WITHOUT_MAJORITY,
});
export type OutcomeResponse = Decoded<typeof OUTCOME_RESPONSE>;
