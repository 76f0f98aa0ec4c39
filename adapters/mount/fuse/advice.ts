/** What to do when this machine allows no mount. */
import { readFileSync } from "node:fs";

export type Machine = {
  readonly isRoot: boolean;
  /** AppArmor confines programs here. */
  readonly hasAppArmor: boolean;
  /** AppArmor gives an ordinary user no rights in a user namespace, as since Ubuntu 24.04. */
  readonly restrictsNamespaces: boolean;
};

/** Docker's profile of AppArmor denies mounts whatever the capabilities. */
export const CONTAINER =
  "if this is a container, start it with `--device /dev/fuse --cap-add SYS_ADMIN --security-opt apparmor=unconfined`";
/** Those of AppArmor's profile `fusermount3`, as since Ubuntu 25.04. */
const PLACES =
  "AppArmor may allow mounts only below your home directory, /mnt, /media, /tmp and /run/user/UID: mount there, or allow this directory in /etc/apparmor.d/local/fusermount3";

export function thisMachine(): Machine {
  return {
    isRoot: process.geteuid?.() === 0,
    hasAppArmor: settingOf("/sys/module/apparmor/parameters/enabled") === "Y",
    restrictsNamespaces: settingOf("/proc/sys/kernel/apparmor_restrict_unprivileged_userns") === "1",
  };
}

/** @param said  by `fusermount3`, which has refused */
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
    return null; // this kernel has no such setting
  }
}
