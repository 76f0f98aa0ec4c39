/** CBOR codecs for the data types of the voting protocol. The field names are frozen (see `cbor/schema.ts`). */
import type { Address } from "../model/ids.ts";
import {
  type Ballot,
  type Epoch,
  type EpochProposal,
  type Grant,
  GRANTS_MAX,
  isDissolved,
  type Member,
  REPLACED_CLUSTERS_MAX,
  type VersionId,
  type VoteRecord,
  VOTERS_MAX,
  type VoterState,
} from "../model/votes.ts";
import {
  type Codec,
  convert,
  listOf,
  nullable,
  optional,
  scalar,
  struct,
  withDefault,
} from "./cbor/schema.ts";
import { fixedHex, flag, image, machine, path, shortText, unsigned } from "./cbor/value-codecs.ts";

/** Size of the random IDs of attempts, epochs and databases. */
export const VOTE_ID_BYTES = 16;

export const id = fixedHex(VOTE_ID_BYTES);
const ADDRESS_PATTERN = /^(?:[\d.]{7,15}|\[[\w:.%-]{2,64}\]):[1-9]\d{0,4}$/;
export const address = scalar((value) =>
  typeof value === "string" && ADDRESS_PATTERN.test(value) && Number(value.split(":").at(-1)) < 65_536
    ? (value as Address)
    : null,
);

export const version: Codec<VersionId> = struct({ timestamp: unsigned, image });
export const grant: Codec<Grant> = struct({ version, base: version, attempt: nullable(id) });
const members = listOf(
  struct({
    machine: nullable(machine),
    token: nullable(id),
    name: shortText,
    address: nullable(address),
    hostname: nullable(shortText),
  }),
  VOTERS_MAX,
);
const storedEpoch: Codec<Epoch> = struct({
  number: unsigned,
  id,
  members,
  previous: nullable(struct({ id, members })),
  isForced: flag,
  cluster: nullable(id),
  replaces: withDefault(listOf(id, REPLACED_CLUSTERS_MAX), []),
  isManual: withDefault(flag, false),
  isReset: optional(flag),
});
/**
 * A dissolved epoch is encoded as two vacant seats without a cluster ID. Older releases take that for an unused list of two, so
 * they also proceed without voters, and they preserve it when they store it or pass it on. The name is frozen.
 */
const VACANT_SEAT: Member = {
  machine: null,
  token: null,
  name: "(dissolved)",
  address: null,
  hostname: null,
};
export const epoch: Codec<Epoch> = convert(
  storedEpoch,
  (stored): Epoch =>
    stored.members.length === 2 &&
    stored.members.every(({ machine, name }) => machine === null && name === VACANT_SEAT.name)
      ? { ...stored, members: [], cluster: stored.id }
      : stored,
  (value) => (isDissolved(value) ? { ...value, members: [VACANT_SEAT, VACANT_SEAT], cluster: null } : value),
);
export const ballot: Codec<Ballot> = struct({ round: unsigned, machine });
export const proposal: Codec<EpochProposal> = struct({ ballot, epoch });

export const VOTE_RECORD: Codec<VoteRecord> = struct({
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
  wasSelfListed: withDefault(flag, false),
  needsImages: withDefault(flag, false),
  promised: nullable(ballot),
  accepted: nullable(proposal),
};
/** Older releases require `identities`, and would give up their seat without it after a downgrade. */
const storedState = struct({ ...STATE_FIELDS, identities: listOf(id, 0) });
export const VOTER_STATE: Codec<VoterState> = {
  encode: (state) => storedState.encode({ ...state, identities: [] }),
  decode: struct(STATE_FIELDS).decode,
};
