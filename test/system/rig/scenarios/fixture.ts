/**
 * The fixture shared by all crash scenarios: a signing key, source trees to upload, initial disk images and a way to
 * start servers on copies of them.
 */
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { newKeyPair } from "../../../../adapters/crypto/ssh-keys/generate-key-pair.ts";
import { freePort } from "../../../support/rig/test-network.ts";
import { writeFileTree } from "../../../support/rig/cluster-rig.ts";
import { type LoopbackDisk, mountDiskImageCopy, SELECTED_FILE_SYSTEM } from "../loopback-disk.ts";
import { computeTreeImageId } from "../disk-inspection.ts";
import { TracedServer, type StraceOptions } from "../strace/traced-server.ts";

/** The initial disk states from which scenarios start. */
export type InitialDisk =
  /** Two committed images, of which `/site/current` is the older. */
  | "base"
  /** The same two images in the on-disk layout of ciruela 0.6.12. */
  | "old_layout"
  /** A replace was interrupted after the atomic switch but before the commit was recorded. */
  | "half_replaced"
  /** A replace has downloaded all its blocks, but was interrupted before the atomic switch. */
  | "half_uploaded"
  /** A removal was interrupted after hiding the tree but before deleting the state file. */
  | "half_removed";

/** Content of a sentinel file outside the server's directories, which must never change. */
export const SENTINEL_CONTENT = "not ours";

/** Image IDs of the source trees, as computed by `check.py`. */
export type ScenarioImageIds = { readonly old: string; readonly young: string; readonly beside: string };

/** With `FILE_SYSTEM`, both versions have a file that is large enough to be cloned, and differs in its middle. */
function largeFileWith(word: string): Readonly<Record<string, string>> {
  const lines = Array.from({ length: 1_100 }, (_, at) => (at === 500 ? word : String(at)).padEnd(1_000));
  return SELECTED_FILE_SYSTEM === undefined ? {} : { large: lines.join("") };
}

export class CrashFixture {
  readonly directory: string;
  readonly keyFile: string;
  readonly publicKey: string;
  readonly net: string;
  readonly port: number;
  readonly images: ScenarioImageIds;
  /** Serialised disk states that a restart is known to leave unchanged. */
  readonly stableStates = new Set<string>();

  private constructor(net: string, port: number) {
    this.net = net;
    this.port = port;
    this.directory = mkdtempSync(join(tmpdir(), "ciruela-rig-"));
    const keys = newKeyPair("test");
    this.publicKey = keys.public;
    this.keyFile = join(this.directory, "key");
    writeFileSync(this.keyFile, keys.private, { mode: 0o600 });
    const same = "the same in both ".repeat(3_000);
    writeFileTree(this.tree("old"), { same, changes: "before", gone: "gone", ...largeFileWith("old") });
    writeFileTree(this.tree("young"), {
      same,
      changes: "after",
      "in/new": "new ".repeat(20_000),
      ...largeFileWith("new"),
    });
    writeFileTree(this.tree("beside"), { same });
    const [old = "", young = "", beside = ""] = ["old", "young", "beside"].map((name) =>
      computeTreeImageId(this.tree(name)),
    );
    this.images = { old, young, beside };
  }

  /**
   * Creates the fixture on a free port.
   *
   * @param net first three octets of the servers' addresses, unique to each test file
   */
  static async create(net: string): Promise<CrashFixture> {
    return new CrashFixture(net, await freePort(`${net}.1`));
  }

  tree(name: string): string {
    return join(this.directory, name);
  }

  /** Mounts a fresh copy of an initial disk in a new directory. */
  mount(start: InitialDisk): { readonly disk: LoopbackDisk; readonly own: string } {
    const runDirectory = mkdtempSync(join(this.directory, "run-"));
    return { disk: mountDiskImageCopy(this.imageOf(start), runDirectory), own: runDirectory };
  }

  server(
    disk: LoopbackDisk,
    runDirectory: string,
    host: number,
    yaml: string,
    straceOptions: StraceOptions | null,
    preload?: string,
  ): TracedServer {
    const { net, port, publicKey } = this;
    const more = preload === undefined ? {} : { preload };
    const options = {
      directory: runDirectory,
      root: disk.root,
      host: `${net}.${host}`,
      port,
      publicKey,
      yaml,
      ...more,
    };
    return new TracedServer(options, straceOptions);
  }

  close(): void {
    rmSync(this.directory, { recursive: true, force: true });
  }

  /** Returns the path of the disk image file for an initial state. */
  imageOf(start: InitialDisk): string {
    return join(this.directory, `${start}.img`);
  }
}
