/** CBOR codecs for the data types of the voting protocol. The field names are frozen (see `cbor/schema.ts`). */
import type { Address } from "../model/ids.ts";
import {
  type Ballot,
  type Epoch,
  type EpochProposal,
  type Grant,
  GRANTS_MAX,
  REPLACED_CLUSTERS_MAX,
  type VersionId,
  type VoteRecord,
  VOTERS_MAX,
  type VoterState,
} from "../model/votes.ts";
import { type Codec, listOf, nullable, scalar, struct, withDefault } from "./cbor/schema.ts";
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
export const epoch: Codec<Epoch> = struct({
  number: unsigned,
  id,
  members,
  previous: nullable(struct({ id, members })),
  isForced: flag,
  cluster: nullable(id),
  replaces: withDefault(listOf(id, REPLACED_CLUSTERS_MAX), []),
  isManual: withDefault(flag, false),
});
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
