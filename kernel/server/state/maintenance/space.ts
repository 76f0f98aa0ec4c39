/** State of disk space accounting: measurements, and the reservations of downloads. */
import type { VersionRank } from "../../../reconciliation/version.ts";
import type { DiskSpace } from "../../../boundary/event.ts";
import type { MonoMs, Now, VPath } from "../../../core/model/ids.ts";
import type { Space } from "../../../storage/staging/stage-size.ts";
import type { RootName } from "../../../storage/io/syscall-types.ts";

/** Disk space reserved for one stage, in bytes. */
export type SpaceReservation = {
  /** Reserved for missing blocks and for directories. */
  content: Space;
  /** Reserved for hard links that the commit replaces with copies. */
  copies: Space;
  /** Provisionally reserved for copies while the stage is being prepared, and released afterwards. */
  advance: Space;
};

export type SpaceState = {
  /** Root directories whose disks are full. Null stands for the database directory. */
  fullRoots: ReadonlySet<RootName | null>;
  /** Last seen file-system identity of each root directory, used to detect that it was replaced. */
  readonly identities: Map<RootName, string>;
  /** The latest free-space measurement of each root directory. */
  volumes: ReadonlyMap<DiskSpace["root"], DiskSpace>;
  measuredAt: MonoMs;
  /** Space per device that is reserved for downloads or was written since the last measurement. */
  readonly charged: Map<string, Space>;
  /** Stages whose links and directories are being written although they may not fit, with the worst-case shortfall. */
  readonly unreserved: Map<string, Space>;
  /** Space reservations, keyed by stage name. */
  readonly reservations: Map<string, SpaceReservation>;
  /** Stages that did not fit on the disk. Each waits for a free-space measurement taken after the given time. */
  readonly awaitingMeasurement: Map<string, MonoMs>;
  /** Versions aborted because they did not fit, with the space that each needs. */
  readonly oversized: Map<
    VPath,
    { readonly version: VersionRank; readonly root: RootName; readonly need: Space; readonly at: MonoMs }
  >;
};

export function createSpaceState(now: Now): SpaceState {
  return {
    fullRoots: new Set(),
    volumes: new Map(),
    measuredAt: now.mono,
    charged: new Map(),
    unreserved: new Map(),
    reservations: new Map(),
    awaitingMeasurement: new Map(),
    oversized: new Map(),
    identities: new Map(),
  };
}
