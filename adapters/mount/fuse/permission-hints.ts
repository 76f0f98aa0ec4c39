/** Explains how to fix the problem when this host does not permit FUSE mounts. */
import { readFileSync } from "node:fs";
import { tryOr } from "../../process/io/os-error.ts";

export type HostSecurity = {
  readonly isRoot: boolean;
  /** True if AppArmor is enabled on this host. */
  readonly hasAppArmor: boolean;
  /** True if AppArmor denies unprivileged users all capabilities in a user namespace, as Ubuntu has since 24.04. */
  readonly restrictsNamespaces: boolean;
};

/**
 * Advice for mounting inside a container. It includes disabling AppArmor, because Docker's profile denies mounts
 * regardless of capabilities.
 */
export const CONTAINER_HINT =
  "if this is a container, start it with `--device /dev/fuse --cap-add SYS_ADMIN --security-opt apparmor=unconfined`";
/**
 * Hint that lists the mount points allowed by AppArmor's `fusermount3` profile, which Ubuntu has shipped since 25.04.
 */
const APPARMOR_MOUNT_POINTS_HINT =
  "AppArmor may allow mounts only below your home directory, /mnt, /media, /tmp and /run/user/UID: mount there, or allow this directory in /etc/apparmor.d/local/fusermount3";

export function detectHostSecurity(): HostSecurity {
  return {
    isRoot: process.geteuid?.() === 0,
    hasAppArmor: readSetting("/sys/module/apparmor/parameters/enabled") === "Y",
    restrictsNamespaces: readSetting("/proc/sys/kernel/apparmor_restrict_unprivileged_userns") === "1",
  };
}

/**
 * Returns a hint for a failure of `fusermount3`, or null if we have none.
 * @param stderr  its error output
 */
export function hintForHelperError(stderr: string, { isRoot, hasAppArmor }: HostSecurity): string | null {
  if (stderr.includes("not permitted")) return CONTAINER_HINT;
  if (!stderr.includes("mount failed: Permission denied")) return null;
  return hasAppArmor && !isRoot ? `${APPARMOR_MOUNT_POINTS_HINT}; ${CONTAINER_HINT}` : CONTAINER_HINT;
}

export function hintForMissingHelper({ isRoot, restrictsNamespaces }: HostSecurity): string {
  if (isRoot) return `this process is not permitted to mount file systems: ${CONTAINER_HINT}`;
  const otherwise = restrictsNamespaces ? "" : ", or run the command under `unshare -Urm`";
  return `only root can mount without fusermount3: install the fuse3 package${otherwise}`;
}

function readSetting(file: string): string | null {
  return tryOr(null, () => readFileSync(file, "latin1").trim()); // Not every Linux kernel has the setting.
}
