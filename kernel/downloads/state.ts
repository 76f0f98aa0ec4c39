/** The downloads of a server, and the servers that tell each other what they have of an image. */
import { giveWay } from "../fetch/giving-way.ts";
import type { Recent } from "../fetch/recent.ts";
import type { AskPurpose, DiskPurpose, Download } from "../fetch/state.ts";
import type { Address, ConnId, ImageId, MonoMs, Now, VPath } from "../ids.ts";
import { createPace, type Pace } from "../rpc/pace.ts";

export type DownloadsState = {
  readonly running: Map<VPath, Download>;
  /** Downloads that have begun while their upload records are being written. */
  readonly early: Map<VPath, Download>;
  /** Indexes that clients have sent behind uploads whose signatures are being verified. */
  readonly sentIndexes: Map<ConnId, { readonly image: ImageId; readonly text: Uint8Array }>;
  readonly following: Following;
  readonly recent: Recent;
  /** Images given up here a moment ago: not taken again at once. */
  readonly avoided: Map<string, Avoided>;
  readonly pacing: Pacing;
};

type Avoided = { readonly path: VPath; readonly timestamp: number; readonly until: MonoMs };

/** The bound of downloads. */
type Pacing = {
  readonly pace: Pace;
  /** Some download may want to request blocks. */
  isDue: boolean;
  /** Since when downloads wait for their bound; null while they do not. */
  heldSince: MonoMs | null;
  /** How often downloads have looked for room. */
  turns: number;
};

/** Which servers tell each other what they have of an image. */
export type Following = {
  /** Downloads and the servers that they follow, by the number of the `Follow` message. */
  readonly own: Map<
    number,
    {
      readonly conn: ConnId;
      readonly address: Address;
      readonly path: VPath;
      readonly image: ImageId;
      readonly stage: string;
    }
  >;
  next: number;
  /** Connections that follow an image here, with their numbers. */
  readonly others: Map<ImageId, Map<ConnId, number>>;
  /** When the next blocks are told; null while there are none. */
  tellAt: MonoMs | null;
};

/** What a download waits for, of a holder or the disk. */
export type DownloadTag = {
  readonly kind: "fetch";
  readonly path: VPath;
  readonly stage: string;
  readonly purpose: AskPurpose;
};
export type DownloadWaiting = {
  readonly kind: "fetch";
  readonly path: VPath;
  readonly stage: string;
  readonly purpose: DiskPurpose;
};

export function createDownloads(): DownloadsState {
  return {
    running: new Map(),
    early: new Map(),
    sentIndexes: new Map(),
    following: { own: new Map(), next: 1, others: new Map(), tellAt: null },
    recent: new Map(),
    avoided: new Map(),
    pacing: { pace: createPace(), isDue: false, heldSince: null, turns: 0 },
  };
}

/** The download that fills a stage: what was asked for another one comes too late. */
export function downloadInto(
  { running, early }: DownloadsState,
  path: VPath,
  stage: string | undefined,
): Download | undefined {
  return [running.get(path), early.get(path)].find((each) => each?.promised.stage === stage);
}

export function endDownload({ running }: DownloadsState, { path }: Download): void {
  running.delete(path);
}

/** The upload of this connection is decided, or the connection has ended. */
export function forgetSentIndex({ sentIndexes }: DownloadsState, conn: ConnId): void {
  sentIndexes.delete(conn);
}

/** Downloads share the lines of a server: those of small images come first. */
export function shareLines({ running, early }: DownloadsState, now: Now): void {
  if (running.size + early.size > 0) giveWay([...running.values(), ...early.values()], now.mono);
}
