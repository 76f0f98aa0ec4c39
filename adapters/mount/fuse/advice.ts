/** Explains how to fix the problem when this host does not permit FUSE mounts. */
import { readFileSync } from "node:fs";

export type Machine = {
  readonly isRoot: boolean;
  /** True if AppArmor is enabled on this host. */
  readonly hasAppArmor: boolean;
  /** True if AppArmor denies unprivileged users all capabilities in a user namespace, as Ubuntu has since 24.04. */
  readonly restrictsNamespaces: boolean;
};

/** Hint for containers. It disables AppArmor because Docker's profile denies mounts regardless of capabilities. */
export const CONTAINER =
  "if this is a container, start it with `--device /dev/fuse --cap-add SYS_ADMIN --security-opt apparmor=unconfined`";
/**
 * Hint that lists the mount points allowed by AppArmor's `fusermount3` profile, which Ubuntu has shipped since 25.04.
 */
const PLACES =
  "AppArmor may allow mounts only below your home directory, /mnt, /media, /tmp and /run/user/UID: mount there, or allow this directory in /etc/apparmor.d/local/fusermount3";

export function thisMachine(): Machine {
  return {
    isRoot: process.geteuid?.() === 0,
    hasAppArmor: settingOf("/sys/module/apparmor/parameters/enabled") === "Y",
    restrictsNamespaces: settingOf("/proc/sys/kernel/apparmor_restrict_unprivileged_userns") === "1",
  };
}

/**
 * Returns a hint for a failure of `fusermount3`, or null if we have none.
 * @param said  its error output
 */
export function adviceOnHelper(said: string, { isRoot, hasAppArmor }: Machine): string | null {
  if (said.includes("not permitted")) return CONTAINER;
  if (!said.includes("mount failed: Permission denied")) return null;
  return hasAppArmor && !isRoot ? `${PLACES}; ${CONTAINER}` : CONTAINER;
}

export function adviceWithoutHelper({ isRoot, restrictsNamespaces }: Machine): string {
  if (isRoot) return `this process is not permitted to mount file systems: ${CONTAINER}`;
  const otherwise = restrictsNamespaces ? "" : ", or run the command under `unshare -Urm`";
  return `only root can mount without fusermount3: install the fuse3 package${otherwise}`;
}

function settingOf(file: string): string | null {
  try {
    return readFileSync(file, "latin1").trim();
  } catch {
    return null; // This Linux kernel has no such setting.
  }
}
