/** CBOR codecs for the messages and files of the voting protocol. The field names are frozen (see `cbor/schema.ts`). */
import { toHex } from "../base/text.ts";
import type { Address } from "../model/ids.ts";
import {
  type Ballot,
  type Epoch,
  type EpochProposal,
  type Grant,
  GRANTS_MAX,
  type Member,
  type MissingVoter,
  REPLACED_CLUSTERS_MAX,
  UNGUARDED_REASONS,
  VOTER_LIST_MODES,
  type VersionId,
  VOTER_ABSENCES,
  type VoteRecord,
  type VoterList,
  VOTERS_MAX,
  type VoterState,
} from "../model/votes.ts";
import {
  readBytes,
  readImageId,
  readMachineId,
  readPath,
  readText,
  readUnsigned,
  truncateText,
} from "./cbor/decoders.ts";
import {
  type Codec,
  hexBytes,
  listOf,
  nullable,
  oneOf,
  scalar,
  signature,
  struct,
  union,
  withDefault,
} from "./cbor/schema.ts";
import { ENTRIES_MAX } from "./limits.ts";
import {
  CHANGE_VERDICTS,
  type ChangeAttempt,
  type ChangeOptions,
  type LocatedVersion,
  type OutcomeRequest,
  type OutcomeResponse,
  LISTED_ADDRESSES_MAX,
  type MemberStatus,
  type PathVersion,
  STATUS_MACHINES_MAX,
  STATUS_VERSIONS_MAX,
  RECORDS_PER_COPY,
  RESERVATION_VERDICTS,
  type ReservationStatus,
  type VoteOperation,
  type VoteRequest,
  type VoteResponse,
  type VoteResult,
} from "./messages/vote-types.ts";
import {
  COMMAND_SIGNATURES_MAX,
  type EpochAnnouncement,
  type PolledServer,
  SERVER_STATES,
  VOTERS_ACTIONS,
  VOTERS_REFUSALS,
  type VotersCommand,
  type VotersRefusal,
  type VotersRequest,
  type VotersResponse,
} from "./messages/membership-types.ts";

/** Size of the random IDs of attempts, epochs and databases. */
export const VOTE_ID_BYTES = 16;
const PUBLIC_KEY_BYTES = 32;

function fixedHex(length: number): Codec<string> {
  return hexBytes((value) => {
    const bytes = readBytes(value, length);
    return bytes === null ? null : toHex(bytes);
  });
}

const unsigned = scalar(readUnsigned);
const flag = scalar((value) => (typeof value === "boolean" ? value : null));
const path = scalar(readPath);
const image = hexBytes(readImageId);
const machine = hexBytes(readMachineId);
const id = fixedHex(VOTE_ID_BYTES);
const ADDRESS_PATTERN = /^(?:[\d.]{7,15}|\[[\w:.%-]{2,64}\]):[1-9]\d{0,4}$/;
const address = scalar((value) =>
  typeof value === "string" && ADDRESS_PATTERN.test(value) && Number(value.split(":").at(-1)) < 65_536
    ? (value as Address)
    : null,
);
const name = scalar((value) => (readText(value) === null ? null : truncateText(value as string)));

const version = struct<VersionId>({ timestamp: unsigned, image });
const grant = struct<Grant>({ version, base: version, attempt: nullable(id) });
const members = listOf(
  struct<Member>({
    machine: nullable(machine),
    token: nullable(id),
    name,
    address: nullable(address),
    hostname: nullable(name),
  }),
  VOTERS_MAX,
);
const epoch = struct<Epoch>({
  number: unsigned,
  id,
  members,
  previous: nullable(struct<NonNullable<Epoch["previous"]>>({ id, members })),
  isForced: flag,
  cluster: nullable(id),
  replaces: withDefault(listOf(id, REPLACED_CLUSTERS_MAX), []),
  isManual: withDefault(flag, false),
});
const ballot = struct<Ballot>({ round: unsigned, machine });
const proposal = struct<EpochProposal>({ ballot, epoch });
const attempt = nullable(struct<ChangeAttempt>({ id, first: unsigned, last: unsigned }));

export const VOTE_RECORD = struct<VoteRecord>({
  path,
  reserved: unsigned,
  base: nullable(version),
  grants: listOf(grant, GRANTS_MAX),
  forgotten: unsigned,
});

const STATE_FIELDS = {
  token: id,
  epoch: nullable(epoch),
  activeIn: nullable(id),
  needsImages: withDefault(flag, false),
  promised: nullable(ballot),
  accepted: nullable(proposal),
};
/** Older releases require `identities`, and would give up their seat without it after a downgrade. */
const storedState = struct<VoterState & { readonly identities: readonly string[] }>({
  ...STATE_FIELDS,
  identities: listOf(id, 0),
});
export const VOTER_STATE: Codec<VoterState> = {
  encode: (state) => storedState.encode({ ...state, identities: [] }),
  decode: struct<VoterState>(STATE_FIELDS).decode,
};

export const VOTE_REQUEST = struct<VoteRequest>({
  path,
  epoch: nullable(epoch),
  operation: union<VoteOperation>({
    status: {
      sender: machine,
      machines: withDefault(listOf(machine, STATUS_MACHINES_MAX), []),
      versions: withDefault(
        listOf(struct<PathVersion>({ path, version: nullable(version) }), STATUS_VERSIONS_MAX),
        [],
      ),
    },
    reserve: { grant, key: fixedHex(PUBLIC_KEY_BYTES), signature },
    release: { version },
    read: { attempt },
    prepare: { ballot, isForced: flag },
    accept: { proposal, isForced: flag },
    copy: { after: nullable(path) },
  }),
});

export const VOTE_RESPONSE = struct<VoteResponse>({
  machine,
  token: id,
  newerEpoch: nullable(epoch),
  epochId: nullable(id),
  activeIn: nullable(id),
  otherCluster: nullable(id),
  wanted: nullable(struct<VoterList>({ machines: listOf(machine, VOTERS_MAX), size: unsigned })),
  isListed: flag,
  result: union<VoteResult>({
    none: {},
    status: {
      listedAs: listOf(address, LISTED_ADDRESSES_MAX),
      member: nullable(
        struct<MemberStatus>({
          hostname: name,
          isFetching: flag,
          voterCount: unsigned,
          listed: listOf(machine, STATUS_MACHINES_MAX),
          held: listOf(path, STATUS_VERSIONS_MAX),
        }),
      ),
    },
    reservation: { verdict: oneOf(RESERVATION_VERDICTS) },
    reading: {
      record: VOTE_RECORD,
      counted: listOf(version, GRANTS_MAX),
      arriving: nullable(version),
      isHeld: flag,
    },
    ballot: { promised: ballot, accepted: nullable(proposal) },
    records: { records: listOf(VOTE_RECORD, RECORDS_PER_COPY) },
  }),
});

export const CHANGE_OPTIONS = struct<ChangeOptions>({
  attempt: id,
  oldTimestamp: nullable(unsigned),
  waitMs: unsigned,
  isUnguarded: flag,
});

const missingVoter = struct<MissingVoter>({ name, address: nullable(address), cause: oneOf(VOTER_ABSENCES) });
const WITHOUT_MAJORITY = {
  unguarded: { reason: oneOf(UNGUARDED_REASONS) },
  no_majority: { epoch: unsigned, size: unsigned, missing: listOf(missingVoter, VOTERS_MAX) },
  busy: {},
};

export const RESERVATION_STATUS = union<ReservationStatus>({
  reserved: { isDisputed: flag },
  ...WITHOUT_MAJORITY,
});

export const OUTCOME_REQUEST = struct<OutcomeRequest>({ path, attempt, waitMs: unsigned });

const located = nullable(
  struct<LocatedVersion>({ timestamp: unsigned, image, address: nullable(address), isOwn: flag }),
);
export const OUTCOME_RESPONSE = union<OutcomeResponse>({
  read: {
    verdict: oneOf(CHANGE_VERDICTS),
    newest: located,
    arriving: located,
    reserved: unsigned,
    isHeld: flag,
  },
  ...WITHOUT_MAJORITY,
});

export const EPOCH_ANNOUNCEMENT = struct<EpochAnnouncement>({ path, epoch, isListed: flag });

export const VOTERS_REQUEST = struct<VotersRequest>({
  path,
  withPeers: flag,
  command: nullable(
    struct<VotersCommand>({
      action: oneOf(VOTERS_ACTIONS),
      epochId: nullable(id),
      challenge: id,
      machines: listOf(machine, VOTERS_MAX),
      signatures: listOf(signature, COMMAND_SIGNATURES_MAX),
    }),
  ),
});

const polledServer = struct<PolledServer>({
  machine: nullable(machine),
  name,
  hostname: nullable(name),
  address: nullable(address),
  state: oneOf(SERVER_STATES),
});
export const VOTERS_RESPONSE = struct<VotersResponse>({
  machine,
  challenge: id,
  cluster: nullable(id),
  epoch: unsigned,
  epochId: nullable(id),
  mode: oneOf(VOTER_LIST_MODES),
  isGuarded: flag,
  voters: listOf(polledServer, VOTERS_MAX),
  peers: listOf(polledServer, ENTRIES_MAX),
  refusal: nullable(struct<VotersRefusal>({ code: oneOf(VOTERS_REFUSALS), machine: nullable(machine) })),
});
