/** What a server waits for: its disks, other servers that it cannot reach over TCP, and images of which nothing comes. */
import type { About } from "../about.ts";
import type { Address, ImageId, MonoMs, Now, VPath } from "../ids.ts";
import { createDisks, type Disks } from "./disks.ts";

export type StandstillState = {
  readonly disks: Disks;
  /** Servers that are heard, and did not answer over TCP. */
  readonly lines: Map<Address, Line>;
  /** Of each path for which something is to come. */
  readonly paths: Map<VPath, Lack>;
  /** Paths for which the disk has done something since the last look. */
  readonly served: Set<VPath>;
  /** Problems of this room, each with its text. */
  readonly told: Map<About, string>;
  lookedAt: MonoMs;
};

export type Fault =
  /** No program can connect to the server. */
  | "closed"
  /** Only its small packets arrive. */
  | "narrow"
  /** Its pages arrive, and no connection of servers opens. */
  | "barred";

export type Line = {
  /** What the last trial has found; null before the first one has ended. */
  fault: Fault | null;
  /** Since when no trial has found the connection sound, and how many have found a fault. */
  readonly since: MonoMs;
  trials: number;
  /** When the last trial began, null before the first one, and when the next one does. */
  triedAt: MonoMs | null;
  nextAt: MonoMs;
  /** Pages of the trial that are on their way, and those that have come. */
  asked: number;
  readonly came: Set<Page>;
};

/** A short page fits into one packet, a long one does not. */
export type Page = "short" | "long";
export type StandstillWaiting = { readonly kind: "trial"; readonly address: Address; readonly page: Page };

export type Lack = {
  /** What had come for its download at the last look. */
  arrivals: number;
  /** For how long it has asked others, and nothing new has come. */
  stillMs: number;
  /** For how long the disk has done nothing for it, although it waits for the disk. */
  diskMs: number;
  /** The image that other servers had: they say so now and then. */
  atServers: ImageId | null;
  /** Result of the previous round, so that each stall is logged once. */
  isStalled: boolean;
  /** When a download of it ran last. */
  ranAt: MonoMs;
};

export function createStandstill({ mono }: Now): StandstillState {
  return {
    disks: createDisks(),
    lines: new Map(),
    paths: new Map(),
    served: new Set(),
    told: new Map(),
    lookedAt: mono,
  };
}
