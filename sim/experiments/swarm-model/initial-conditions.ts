/**
 * The initial conditions of the swarm model: when each server starts downloading, which neighbours it follows, and its
 * assigned part of the image. All times are microseconds after the client's signature.
 */
import type { Address, MachineId } from "../../../kernel/core/model/ids.ts";
import type { PackedIndex } from "../../../kernel/core/index/packed.ts";
import type { UploadShare } from "../../../kernel/core/wire/messages/message-types.ts";

/** At time `at`, the server `by` subscribes to the block announcements of the server `of`. */
export type FollowSubscription = { readonly by: Address; readonly of: Address; readonly at: number };
export type ServerStartup = {
  readonly address: Address;
  readonly machine: MachineId;
  readonly zone: string | null;
  /** The rate of this server's link. */
  readonly bitsPerSecond: number;
  /** The time from which the server can request blocks: its stage is ready, or it has sent its first request. */
  readonly at: number;
};
/** At time `at`, the client tells server `to` which share of the image's blocks to fetch from it. */
export type PartAssignment = { readonly to: Address; readonly part: UploadShare; readonly at: number };
/** The start-up phase of an upload, which is the initial state of the simplified block distribution model. */
export type SwarmStartup = {
  readonly index: PackedIndex;
  readonly starts: readonly ServerStartup[];
  readonly parts: readonly PartAssignment[];
  readonly follows: readonly FollowSubscription[];
};
