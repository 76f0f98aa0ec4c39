/** Minimal state machines for testing the simulated network, disks and clocks without the real kernel. */
import type { Machine } from "../../../adapters/runtime/ports.ts";
import type { Effect } from "../../../kernel/boundary/effect.ts";
import type { Event } from "../../../kernel/boundary/event.ts";
import type { Address, MonoMs, Now, OpId, VPath } from "../../../kernel/core/model/ids.ts";
import type { FileName, RootName, StorageRoutine } from "../../../kernel/storage/io/syscall-types.ts";
import * as calls from "../../../kernel/storage/io/syscalls.ts";
import type { DiskRequest } from "../../../kernel/storage/disk-requests.ts";
import type { DiskResult } from "../../../kernel/storage/disk-results.ts";
import type { Host, HostSpec, Process } from "../../../sim/world/hosts/host-types.ts";
import type { World } from "../../../sim/world/hosts/world.ts";
import { readWhole } from "../../../sim/world/disk/calls/whole-file.ts";

export const ROOT = "/db" as RootName;

export const NEVER = Infinity as MonoMs;
export const addressOf = (host: string): Address => `10.0.0.${host.slice(1)}:24783` as Address;
export const bytes = (text: string): Uint8Array<ArrayBuffer> => Uint8Array.from(Buffer.from(text));
export const textOf = (of: Uint8Array): string => Buffer.from(of).toString();

export type ReceivedEvent = { readonly at: Now; readonly event: Event };
export type EventHandler = (event: Event, now: Now) => readonly Effect[];

/**
 * Creates a state machine that handles events with `react`, records them in `received`, and asks to be woken at `wakeAt`.
 */
export function createToyMachine(
  react: EventHandler,
  received: ReceivedEvent[] = [],
  wakeAt: () => MonoMs = () => NEVER,
): Machine {
  return {
    step(event, now) {
      received.push({ at: now, event });
      return react(event, now);
    },
    wakeAt,
  };
}

export function createToyProcess(machine: Machine, more: Partial<Process> = {}): Process {
  return { machine, programOf: counterRoutine, events: [], listens: "at_once", ...more };
}

/**
 * A storage routine for a counter on disk. `save_transfer` and `delete_old` increment it, and any other request reads
 * it. Both return its bytes.
 */
export function counterRoutine(request: DiskRequest): StorageRoutine<DiskResult> {
  return request.kind === "save_transfer" || request.kind === "delete_old"
    ? incrementCounter()
    : readCounter();
}

const NAME = "count" as FileName;

function* incrementCounter(): StorageRoutine<DiskResult> {
  const root = yield* calls.root(ROOT);
  const old = yield* calls.unless("missing", readWhole(root, NAME, 100));
  const next = Number(old === null ? 0 : textOf(old)) + 1;
  yield* calls.durableReplace(root, NAME, bytes(String(next)), "t");
  return { ok: true, value: { kind: "bytes", bytes: bytes(String(next)) } };
}

function* readCounter(): StorageRoutine<DiskResult> {
  const root = yield* calls.root(ROOT);
  return { ok: true, value: { kind: "bytes", bytes: yield* readWhole(root, NAME, 100) } };
}

const ZERO = { bytes: 0, blocks: 0 };
export const INCREMENT_REQUEST: DiskRequest = {
  kind: "save_transfer",
  transfer: { fetched: ZERO, reused: ZERO, linked: ZERO, served: ZERO },
};

/** Returns a request that increments the counter while locking a path of its own. */
export const incrementRequestAt = (number: number): DiskRequest => ({
  kind: "delete_old",
  place: { path: `/key/${number}` as VPath, root: ROOT },
  stage: "s",
});

export const op = (number: number): OpId => number as OpId;

export function addToyHost(
  world: World,
  name: string,
  boot: HostSpec["boot"],
  more: Partial<HostSpec> = {},
): Host {
  const host = world.addHost({ name, address: addressOf(name), listens: true, disk: "weak", boot, ...more });
  host.disk.makeRoot(ROOT);
  return host;
}

export const ofKind = <K extends Event["kind"]>(received: readonly ReceivedEvent[], kind: K) =>
  received.filter(
    (each): each is { at: Now; event: Extract<Event, { kind: K }> } => each.event.kind === kind,
  );
