/**
 * Checks that the tools required by a system test are installed. A missing tool fails the test: we never install it or
 * skip the test.
 */
import { spawnSync } from "node:child_process";
import { existsSync } from "node:fs";

const PACKAGES = {
  strace: "strace",
  "mkfs.ext4": "e2fsprogs",
  losetup: "mount",
  ip: "iproute2",
  nsenter: "util-linux",
  nft: "nftables",
  "/usr/bin/python3": "python3",
  cc: "gcc",
  "/usr/include/fuse3/fuse.h": "libfuse3-dev",
  gocryptfs: "gocryptfs",
  mkntfs: "ntfs-3g",
  "/dev/fuse": "fuse3",
} as const;
export type RequiredTool = keyof typeof PACKAGES;

/** Throws if a tool is missing, naming the Debian packages to install, or if this process is not running as root. */
export function expectPrerequisites(...tools: readonly RequiredTool[]): void {
  const isInstalled = (tool: RequiredTool) =>
    tool.startsWith("/") ? existsSync(tool) : spawnSync("which", [tool]).status === 0;
  const missing = tools.filter((tool) => !isInstalled(tool));
  if (missing.length > 0)
    throw new Error(`apt-get install ${missing.map((tool) => PACKAGES[tool]).join(" ")}`);
  if (process.getuid?.() !== 0) throw new Error("this test must run as root");
}
