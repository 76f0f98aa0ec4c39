/**
 * Tracks the state of each block that a download has to fetch. Each block has a slot, numbered from 0 in index order.
 *
 *   wanted -> requested (from one source) -> writing (and verifying) -> stored
 *   requested -> wanted: timeout, error or disconnect      writing -> wanted: wrong content or failed write
 *   wanted <-> deferred: the local disk may supply the block, so it is not requested      deferred -> writing
 *
 * Runs of 100 slots are assigned round-robin to 15 slices, and progress is reported to peers per slice. A slot that
 * returns to `wanted` goes to the back of its slice. Every operation on a single slot takes constant time.
 *
 * The slices match the progress mask of 0.6.12, except that we report a slice once it is stored, not when its last
 * block arrives.
 */
import { assert } from "../../core/base/assert.ts";
import type { OpId } from "../../core/model/ids.ts";
import { type Prng, shuffle } from "../../core/base/prng.ts";
import { CREDIT_UNIT_BYTES } from "../../core/wire/limits.ts";
import { MASK_WHOLE } from "../../core/wire/packets/packet-codec.ts";

/**
 * Maximum number of slots (blocks to fetch) in one download, which limits its memory. This is five times the number of
 * blocks that an index can list.
 */
export const SLOTS_MAX = 8_388_608;
export const SLICES = 15;
const SLICE_CHUNK = 100;
/** The value of `inFlightBytesMax` for a download that is not throttled. It is too large to be reached. */
export const UNLIMITED_IN_FLIGHT_BYTES = 2 ** 40;
/** Bytes of memory per slot: its state, its two linked-list pointers, its in-flight byte count and its block number. */
export const SLOT_BYTES = 17;

const WANTED = 0;
const REQUESTED = 1;
const WRITING = 2;
const STORED = 3;
const DEFERRED = 4;
const KINDS = ["wanted", "requested", "writing", "stored", "deferred"] as const;
const NONE = -1;

/** Identifies a source of blocks: a peer's address or a client's connection, as a string. */
export type BlockSourceId = string;
export type SlotKind = (typeof KINDS)[number];
export type BlockSlots = {
  readonly count: number;
  readonly kind: Uint8Array;
  /**
   * The wanted slots of each slice form a doubly linked list: `after` and `before` are the links, `first` and `last`
   * the ends. An in-flight slot is unlinked, and reuses `before` for the number of its source or write operation,
   * because a map would be rehashed constantly.
   */
  readonly after: Int32Array;
  readonly before: Int32Array;
  readonly first: Int32Array;
  readonly last: Int32Array;
  /** The order in which the slices are downloaded, shuffled once per download. */
  readonly order: readonly number[];
  /** For each slice, the number of slots that are not stored yet. */
  readonly open: Int32Array;
  /** The number of slots in each state, in the order of `SlotKind`. */
  readonly counts: Int32Array;
  /** The bytes that each slot adds to `inFlightBytes` while it is requested or being written. */
  readonly cost: Uint32Array;
  inFlightBytes: number;
  /** Limit for `inFlightBytes`. It is lowered while a smaller image is being downloaded (`block-scheduling/download-priority.ts`). */
  inFlightBytesMax: number;
  /**
   * Every source that a block has been requested from. A requested slot refers to its source by position in this array.
   */
  readonly holders: BlockSourceId[];
};

export function createSlots(
  count: number,
  prng: Prng,
  isStored: (slot: number) => boolean = () => false,
): BlockSlots {
  assert(
    Number.isInteger(count) && count >= 0 && count <= SLOTS_MAX,
    "the slot count is between 0 and SLOTS_MAX",
  );
  const existing = Array.from(
    { length: Math.min(SLICES, Math.ceil(count / SLICE_CHUNK)) },
    (_, slice) => slice,
  );
  const slots: BlockSlots = {
    count,
    kind: new Uint8Array(count),
    after: new Int32Array(count).fill(NONE),
    before: new Int32Array(count).fill(NONE),
    first: new Int32Array(SLICES).fill(NONE),
    last: new Int32Array(SLICES).fill(NONE),
    order: shuffle(prng, existing),
    open: new Int32Array(SLICES),
    counts: Int32Array.of(count, 0, 0, 0, 0),
    cost: new Uint32Array(count).fill(CREDIT_UNIT_BYTES),
    inFlightBytes: 0,
    inFlightBytesMax: UNLIMITED_IN_FLIGHT_BYTES,
    holders: [],
  };
  for (let slot = 0; slot < count; slot++) {
    add(slots.open, sliceOf(slot), 1);
    append(slots, slot);
    if (isStored(slot)) store(slots, slot);
  }
  return slots;
}

export function sliceOf(slot: number): number {
  return Math.floor(slot / SLICE_CHUNK) % SLICES;
}

export function slotStateOf(slots: BlockSlots, slot: number): SlotKind {
  return KINDS[at(slots.kind, slot)] ?? "wanted";
}

export function countSlots(slots: BlockSlots, kind: SlotKind): number {
  return at(slots.counts, KINDS.indexOf(kind));
}

/** Returns true if every block of the download is on disk. */
export function allStored(slots: BlockSlots): boolean {
  return at(slots.counts, STORED) === slots.count;
}

/**
 * Returns the progress mask sent to peers. Bit 15 means that we have the index; each other bit marks a slice that is
 * fully stored or empty.
 */
export function sliceMaskOf(slots: BlockSlots): number {
  let mask = MASK_WHOLE;
  for (let slice = 0; slice < SLICES; slice++) if (at(slots.open, slice) > 0) mask &= ~(1 << slice);
  return mask;
}

/** Returns the first wanted slot of a slice, or null if it has none. */
export function nextWanted(slots: BlockSlots, slice: number): number | null {
  const slot = at(slots.first, slice);
  return slot === NONE ? null : slot;
}

/** Returns the wanted slot that follows `slot` in its slice, or null if there is none. */
export function wantedAfter(slots: BlockSlots, slot: number): number | null {
  const next = at(slots.after, slot);
  return next === NONE ? null : next;
}

export function isWanted(slots: BlockSlots, slot: number): boolean {
  return slots.kind[slot] === WANTED;
}

export function* wantedSlots(slots: BlockSlots): Iterable<number> {
  for (const slice of slots.order)
    for (let slot = nextWanted(slots, slice); slot !== null; slot = wantedAfter(slots, slot)) yield slot;
}

/**
 * Stops a wanted block from being requested, because the local disk may supply it. Returns false if the
 * block is not wanted.
 */
export function deferSlot(slots: BlockSlots, slot: number): boolean {
  if (kindAt(slots, slot) !== WANTED) return false;
  slots.cost[slot] = 0; // A deferred block adds no bytes in flight.
  transition(slots, slot, DEFERRED);
  return true;
}

/**
 * Marks a block as requested from a source. Unless a size is given, the size of a full block is added to the bytes in
 * flight.
 */
export function markRequested(
  slots: BlockSlots,
  slot: number,
  from: BlockSourceId,
  bytes = CREDIT_UNIT_BYTES,
): void {
  assert(at(slots.kind, slot) === WANTED, "only a wanted block can be requested");
  slots.cost[slot] = bytes;
  transition(slots, slot, REQUESTED);
  const known = slots.holders.indexOf(from);
  slots.before[slot] = known < 0 ? slots.holders.push(from) - 1 : known;
}

/**
 * Marks a block as being verified and written by `op`. Data is accepted from any source, even after a timeout.
 *
 * @returns false, without any change, if the block is a duplicate
 */
export function markWriting(slots: BlockSlots, slot: number, op: OpId): boolean {
  const kind = kindAt(slots, slot);
  if (kind === null || kind === WRITING || kind === STORED) return false;
  transition(slots, slot, WRITING);
  slots.before[slot] = op;
  return true;
}

/**
 * Makes a block wanted again after its request failed. Returns false, and changes nothing, unless it was requested from
 * this source.
 */
export function markRequestFailed(slots: BlockSlots, slot: number, from: BlockSourceId): boolean {
  if (kindAt(slots, slot) !== REQUESTED || slots.holders[at(slots.before, slot)] !== from) return false;
  transition(slots, slot, WANTED);
  return true;
}

/**
 * Marks a block as stored after the write operation `op` has succeeded.
 *
 * @returns whether the block's slice is now complete, or null, without any change, if `op` is not writing this slot
 */
export function markStored(
  slots: BlockSlots,
  slot: number,
  op: OpId,
): { readonly sliceDone: boolean } | null {
  if (!isWrittenBy(slots, slot, op)) return null;
  store(slots, slot);
  return { sliceDone: at(slots.open, sliceOf(slot)) === 0 };
}

function store(slots: BlockSlots, slot: number): void {
  transition(slots, slot, STORED);
  add(slots.open, sliceOf(slot), -1);
}

/**
 * Makes a block wanted again after its write failed. Returns false, and changes nothing, if `op` is not writing this
 * slot.
 */
export function markWriteFailed(slots: BlockSlots, slot: number, op: OpId): boolean {
  if (!isWrittenBy(slots, slot, op)) return false;
  transition(slots, slot, WANTED);
  return true;
}

function isWrittenBy(slots: BlockSlots, slot: number, op: OpId): boolean {
  return kindAt(slots, slot) === WRITING && at(slots.before, slot) === op;
}

/** Changes the state of a slot. All transitions go through here, so that the lists and counters stay consistent. */
function transition(slots: BlockSlots, slot: number, to: number): void {
  const from = at(slots.kind, slot);
  assert(from !== STORED, "a stored block never changes state");
  assert(from !== to, "a transition changes the slot's state");
  if (from === WANTED) unlink(slots, slot);
  slots.before[slot] = NONE;
  if (isInFlight(to) !== isInFlight(from))
    slots.inFlightBytes += (isInFlight(to) ? 1 : -1) * at(slots.cost, slot);
  slots.kind[slot] = to;
  add(slots.counts, from, -1);
  add(slots.counts, to, 1);
  if (to === WANTED) append(slots, slot);
}

function isInFlight(kind: number): boolean {
  return kind === REQUESTED || kind === WRITING;
}

function append(slots: BlockSlots, slot: number): void {
  const slice = sliceOf(slot);
  const last = at(slots.last, slice);
  slots.before[slot] = last;
  slots.after[slot] = NONE;
  if (last === NONE) slots.first[slice] = slot;
  else slots.after[last] = slot;
  slots.last[slice] = slot;
}

function unlink(slots: BlockSlots, slot: number): void {
  const slice = sliceOf(slot);
  const before = at(slots.before, slot);
  const after = at(slots.after, slot);
  if (before === NONE) slots.first[slice] = after;
  else slots.after[before] = after;
  if (after === NONE) slots.last[slice] = before;
  else slots.before[after] = before;
  slots.before[slot] = NONE;
  slots.after[slot] = NONE;
}

/** Returns the state of a slot, or null if the slot number is out of range. */
function kindAt(slots: BlockSlots, slot: number): number | null {
  return slots.kind[slot] ?? null;
}

function at(array: Uint8Array | Uint32Array | Int32Array, index: number): number {
  const value = array[index];
  assert(value !== undefined, "the array index is in range");
  return value;
}

function add(array: Int32Array, index: number, by: number): void {
  array[index] = at(array, index) + by;
}
