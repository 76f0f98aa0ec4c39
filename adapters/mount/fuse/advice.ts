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
  "in a container start it with `--device /dev/fuse --cap-add SYS_ADMIN --security-opt apparmor=unconfined`";
/** Those of AppArmor's profile `fusermount3`, as since Ubuntu 25.04. */
const PLACES =
  "AppArmor may allow mounts only below your home folder, /mnt, /media, /tmp and /run/user/UID: choose such a place, or allow this one in /etc/apparmor.d/local/fusermount3";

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
  if (isRoot) return `the system allows this process no mount: ${CONTAINER}`;
  const otherwise = restrictsNamespaces ? "" : ", or run the command under `unshare -Urm`";
  return `only root can mount without fusermount3: install the package fuse3${otherwise}`;
}

function settingOf(file: string): string | null {
  try {
    return readFileSync(file, "latin1").trim();
  } catch {
    return null; // this kernel has no such setting
  }
}
