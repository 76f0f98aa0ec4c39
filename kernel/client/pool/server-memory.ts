/**
 * What a client remembers from one run of a state machine to the next. An outdated entry costs time, but never causes a
 * stale read or a lost change.
 */
import { setNewest } from "../../core/base/bounded-map.ts";
import type { ByteString } from "../../core/base/text.ts";
import type { PackedIndex } from "../../core/index/packed.ts";
import type { Address, MonoMs, VPath } from "../../core/model/ids.ts";
import type { Hosts } from "../../core/wire/messages/message-types.ts";
import type { Version } from "../../reconciliation/version.ts";
import type { BuildRef } from "../../core/model/origin.ts";

const SERVERS_MAX = 1_024;
/** After this time, a survey must show again that a server is down. It may have returned behind a bastion. */
const DOWN_MS = 60_000;
const WATCHED_PATHS_MAX = 16_384;
const WRITTEN_PATHS_MAX = 64;
const WRITTEN_INDEX_BYTES_MAX = 128 * 1024;

/** The new content of an existing file. It is one block, which the client keeps in memory and sends with its offer. */
export type SmallFile = {
  readonly file: ByteString;
  readonly bytes: Uint8Array;
  readonly executable: boolean;
};

/** A version that this client has deployed. `client/read/quorum-read.ts` decides whether a reader may use it. */
export type WrittenVersion = {
  readonly version: Version;
  readonly signedAt: MonoMs;
  readonly index: PackedIndex;
  readonly text: Uint8Array;
  readonly hosts: Hosts;
  readonly content: SmallFile;
  readonly root: BuildRef | undefined;
};

export type ServerMemory = {
  /** When each server last failed to respond in time. Readers try such servers last. */
  readonly unresponsiveAt: Map<Address, MonoMs>;
  /** When a survey found each server to be down. A decided change does not wait for such servers. */
  readonly downAt: Map<Address, MonoMs>;
  readonly written: Map<VPath, WrittenVersion>;
  /** The server that last reported each watched path. Readers try it first, because the others may not have the version yet. */
  readonly watchSources: Map<VPath, Address>;
};

export function createServerMemory(): ServerMemory {
  return { unresponsiveAt: new Map(), downAt: new Map(), written: new Map(), watchSources: new Map() };
}

export function recordResponsive(memory: ServerMemory, address: Address): void {
  memory.unresponsiveAt.delete(address);
  memory.downAt.delete(address);
}

export function recordWatchSource(memory: ServerMemory, path: VPath, address: Address): void {
  recordResponsive(memory, address);
  setNewest(memory.watchSources, path, address, WATCHED_PATHS_MAX);
}

export function recordUnresponsive(memory: ServerMemory, address: Address, now: MonoMs): void {
  setNewest(memory.unresponsiveAt, address, now, SERVERS_MAX);
}

export function recordDown(memory: ServerMemory, address: Address, now: MonoMs): void {
  setNewest(memory.downAt, address, now, SERVERS_MAX);
}

export function isKnownDown(memory: ServerMemory, address: Address, now: MonoMs): boolean {
  return now < (memory.downAt.get(address) ?? -Infinity) + DOWN_MS;
}

export function recordWritten(memory: ServerMemory, path: VPath, written: WrittenVersion): void {
  if (written.text.length <= WRITTEN_INDEX_BYTES_MAX)
    setNewest(memory.written, path, written, WRITTEN_PATHS_MAX);
}

export function forgetWritten(memory: ServerMemory | undefined, path: VPath): void {
  memory?.written.delete(path);
}
