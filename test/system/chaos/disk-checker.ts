/**
 * Checks the invariants of the servers' disks in a chaos run: no confirmed version is lost or rolled back, and nothing
 * appears that was not uploaded.
 *
 * The checker is independent of the server's code. Its only inputs are the uploads, the confirmations that clients
 * received, and the disk reports of `check.py`.
 */
import { ABSENT_PATH, type DiskInspection, type PathInspection } from "../rig/disk-inspection.ts";
import type { ServerNumber } from "./fault-schedule.ts";

/** One upload by one client, which may still be running. Times are Unix milliseconds on the host's clock. */
export type TrackedUpload = {
  readonly path: string;
  readonly image: string;
  /** The upload was signed at some time between `from` and `to`. */
  readonly from: number;
  to: number;
  accepted: boolean;
  /** The servers that confirmed the upload directly to the client, with the time of each confirmation. */
  readonly received: Map<ServerNumber, number>;
};

/** A consistent view of one server's disk, taken while the server is suspended. */
export type ChaosDiskSnapshot = {
  readonly server: ServerNumber;
  /** Time of the snapshot. The server stayed suspended from then until the snapshot was complete. */
  readonly at: number;
  readonly seen: DiskInspection;
  /** Entries of the image directory. */
  readonly names: readonly string[];
  /** Entries in the root of the server's disk. */
  readonly rootEntries: readonly string[];
};

const EXPECTED_ROOT_ENTRY = /^(db|site|lost\+found|ballast)$/;

export class ChaosChecker {
  readonly #uploads: TrackedUpload[] = [];
  readonly #paths = new Set<string>();
  /** Signature timestamp of each image, as read from the disks. */
  readonly #signed = new Map<string, number>();
  readonly #last = new Map<string, string>();

  addUpload(upload: TrackedUpload): void {
    this.#uploads.push(upload);
    this.#paths.add(upload.path);
  }

  /** Forgets the last versions seen on a server, because a power cut may lose a version that was never confirmed. */
  powerCut(server: ServerNumber): void {
    for (const path of this.#paths) this.#last.delete(`${server} ${path}`);
  }

  /** Returns a description of each violation in one disk snapshot. */
  check({ server, at, seen, names, rootEntries }: ChaosDiskSnapshot): readonly string[] {
    const out = seen.wrong.map((each) => `server ${server}: ${each}`);
    for (const { signed } of Object.values(seen.paths))
      for (const [image, time] of Object.entries(signed)) this.#signed.set(image, time);
    const foreign = [
      ...names.filter((name) => !name.startsWith(".tmp.") && !this.#paths.has(`/site/${name}`)),
      ...rootEntries.filter((name) => !EXPECTED_ROOT_ENTRY.test(name)),
      ...Object.keys(seen.paths).filter((path) => !this.#paths.has(path)),
    ];
    if (foreign.length > 0) out.push(`server ${server}: foreign: ${[...new Set(foreign)].join(" ")}`);
    for (const path of this.#paths) {
      const own = seen.paths[path] ?? ABSENT_PATH;
      out.push(
        ...this.#checkPath(server, path, own, at).map(
          (violation) => `server ${server}, ${path}: ${violation}`,
        ),
      );
      if (own.tree !== null) this.#last.set(`${server} ${path}`, own.tree);
    }
    return out;
  }

  /**
   * Returns the reasons why the servers have not converged: different trees, pending uploads or leftovers. Returns an
   * empty list once they have.
   */
  findDivergence(snapshots: readonly ChaosDiskSnapshot[]): readonly string[] {
    const out: string[] = [];
    for (const path of this.#paths) {
      const trees = snapshots.map(({ seen }) => (seen.paths[path] ?? ABSENT_PATH).tree);
      if (new Set(trees).size > 1) out.push(`${path}: ${trees.map((tree) => shortId(tree)).join(" ")}`);
      const promised = snapshots.filter(({ seen }) => (seen.paths[path] ?? ABSENT_PATH).promised !== null);
      if (promised.length > 0)
        out.push(`${path}: promised on ${promised.map(({ server }) => server).join(" ")}`);
    }
    for (const { server, seen } of snapshots)
      if (seen.left.length > 0) out.push(`server ${server}: left over: ${seen.left.join(" ")}`);
    return out;
  }

  /** For converged servers, reports each path whose version is older than a confirmed upload. */
  findStaleVersions(snapshots: readonly ChaosDiskSnapshot[]): readonly string[] {
    const out: string[] = [];
    for (const path of this.#paths) {
      const tree = snapshots[0]?.seen.paths[path]?.tree ?? null;
      const confirmed = this.#uploads.filter((each) => each.path === path && each.received.size > 0);
      const newer = confirmed.find((each) => tree === null || this.#isOlder(path, tree, each.image));
      if (newer !== undefined)
        out.push(`${path}: all servers have ${shortId(tree)}, but ${shortId(newer.image)} is newer`);
    }
    return out;
  }

  uploadCounts(): {
    readonly uploads: number;
    readonly accepted: number;
    readonly received: number;
  } {
    const count = (which: (upload: TrackedUpload) => boolean): number => this.#uploads.filter(which).length;
    return {
      uploads: this.#uploads.length,
      accepted: count(({ accepted }) => accepted),
      received: count(({ received }) => received.size > 0),
    };
  }

  #checkPath(server: ServerNumber, path: string, own: PathInspection, at: number): readonly string[] {
    const { tree, state, promised } = own;
    const out: string[] = [];
    const confirmed = this.#uploads.filter(
      (each) => each.path === path && (each.received.get(server) ?? Number.POSITIVE_INFINITY) < at,
    );
    if (tree === null) {
      if (confirmed.length > 0)
        out.push("lost: a client received a receipt for this path, but no image is present");
      return out;
    }
    if (this.#findUpload(path, tree) === undefined) return [`${shortId(tree)} was never uploaded there`];
    if (state !== tree && promised !== tree)
      out.push(
        `${shortId(tree)} is present, but the state file and upload record name ${shortId(state)} and ${shortId(promised)}`,
      );
    const lost = confirmed.find((each) => this.#isOlder(path, tree, each.image));
    if (lost !== undefined)
      out.push(
        `lost: ${shortId(tree)} is present, but a client received a receipt for the newer ${shortId(lost.image)}`,
      );
    const last = this.#last.get(`${server} ${path}`);
    if (last !== undefined && this.#isOlder(path, tree, last))
      out.push(`rolled back: ${shortId(tree)} is present, but the newer ${shortId(last)} was present before`);
    return out;
  }

  /**
   * Returns true if `image` is certainly older: by signature timestamp or, if one is unknown, because it was signed
   * before the other upload began.
   */
  #isOlder(path: string, image: string, than: string): boolean {
    if (image === than) return false;
    const [a, b] = [this.#signed.get(image), this.#signed.get(than)];
    if (a !== undefined && b !== undefined) return a < b || (a === b && image < than);
    const [first, second] = [this.#findUpload(path, image), this.#findUpload(path, than)];
    return first !== undefined && second !== undefined && first.to < second.from;
  }

  #findUpload(path: string, image: string): TrackedUpload | undefined {
    return this.#uploads.find((each) => each.path === path && each.image === image);
  }
}

function shortId(image: string | null): string {
  return image === null ? "nothing" : image.slice(0, 8);
}
