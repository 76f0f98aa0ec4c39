/** Storage test environments in which a test can mount volumes below the image directory. */
import { mkdirSync, readdirSync, readFileSync, statSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { afterEach, beforeEach, describe } from "vitest";
import { createMountGuard, type MountGuard } from "../../../../adapters/disk/linux/mount-guard.ts";
import { bindMount, canMountVolumes, unmountBelow } from "../../../support/rig/bind-mounts.ts";
import { createRealWorld, createSimWorld, type StorageWorld } from "./storage-fixtures.ts";

export type MountWorld = StorageWorld & {
  /**
   * Bind-mounts a volume from the same file system. A directory volume contains the files `upload` and
   * `uploads/upload`.
   */
  mount(path: string, isReadOnly?: boolean): void;
  unmountAll(): void;
  areVolumesIntact(): boolean;
};

function createSimMountWorld(): MountWorld {
  const world = createSimWorld("weak");
  const { disk, roots } = world;
  return {
    ...world,
    mount(path, isReadOnly = false) {
      if (!disk.mount(roots.images, path, { isBind: true, isReadOnly }))
        throw new Error(`cannot mount ${path}`);
    },
    unmountAll: () => void disk.unmountAll(),
    areVolumesIntact: () => disk.volumeWrite() === null,
  };
}

async function createRealMountWorld(guard?: MountGuard): Promise<MountWorld> {
  const world = await createRealWorld(guard);
  const home = dirname(world.roots.images);
  const volumes = new Map<string, string>();
  return {
    ...world,
    mount(path, isReadOnly) {
      const [volume, target] = [join(home, `volume-${volumes.size}`), join(world.roots.images, path)];
      const isFile = statSync(target).isFile();
      if (!isFile) mkdirSync(join(volume, "uploads"), { recursive: true });
      for (const file of isFile ? [""] : ["upload", "uploads/upload"])
        writeFileSync(join(volume, file), "data of a volume");
      volumes.set(volume, fingerprint(volume));
      bindMount(volume, target, isReadOnly);
    },
    unmountAll: () => void unmountBelow(home),
    areVolumesIntact: () => [...volumes].every(([volume, before]) => fingerprint(volume) === before),
    end() {
      unmountBelow(home);
      world.end();
    },
  };
}

function fingerprint(path: string): string {
  const status = statSync(path);
  const content = status.isFile()
    ? readFileSync(path, "latin1")
    : readdirSync(path)
        .map((name) => `${name}(${fingerprint(join(path, name))})`)
        .join();
  return `${status.mode} ${status.nlink} ${status.ctimeMs} ${content}`;
}

/** Runs a suite on the simulated disk, and also with real mounts if the user has permission to mount. */
export function describeWithMounts(suite: (world: MountWorld) => void): void {
  const run = (make: () => MountWorld | Promise<MountWorld>) => (): void => {
    const world = {} as MountWorld;
    beforeEach(async () => void Object.assign(world, await make()));
    afterEach(() => world.end());
    suite(world);
  };
  describe("simulated disk", run(createSimMountWorld));
  describe.runIf(canMountVolumes)("real mounts (needs root)", run(createRealMountWorld));
  describe.runIf(canMountVolumes)(
    "real mounts before Linux 5.8 (needs root)",
    run(() => createRealMountWorld(createMountGuard(() => null, 0))),
  );
}
