/** Bind mounts and tmpfs mounts for tests. They need CAP_SYS_ADMIN, so tests that use them are skipped without it. */
import { execFileSync, spawnSync } from "node:child_process";
import { mkdtempSync, rmdirSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";

function probe(): boolean {
  const directory = mkdtempSync(join(tmpdir(), "ciruela-mount-probe-"));
  const isMounted = spawnSync("mount", ["--bind", directory, directory]).status === 0;
  if (isMounted) execFileSync("umount", ["--lazy", directory]);
  rmdirSync(directory);
  return isMounted;
}

export const canMountVolumes = probe();

export function bindMount(source: string, target: string, isReadOnly = false): void {
  execFileSync("mount", ["--bind", ...(isReadOnly ? ["-o", "ro"] : []), source, target]);
}

export function mountTmpfs(target: string): void {
  execFileSync("mount", ["-t", "tmpfs", "volume", target]);
}

/**
 * Unmounts everything under a directory, including mounts that have been moved by a rename. Returns the number of
 * mounts.
 */
export function unmountBelow(directory: string): number {
  const table = execFileSync("findmnt", ["--list", "--json", "--output", "TARGET"], { encoding: "utf8" });
  const { filesystems } = JSON.parse(table) as { filesystems: { target: string }[] };
  const targets = filesystems.map(({ target }) => target).filter((each) => each.startsWith(`${directory}/`));
  for (const target of targets.toReversed()) execFileSync("umount", ["--lazy", target]);
  return targets.length;
}
