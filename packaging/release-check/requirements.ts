/**
 * Declares what each part of the release check needs from the machine. The check skips a part with a missing
 * requirement, and a system test that is run directly fails with the same explanation. Nothing is ever installed.
 */
import { spawnSync } from "node:child_process";
import { existsSync, readFileSync, statfsSync } from "node:fs";
import { tmpdir } from "node:os";
import { delimiter, resolve } from "node:path";

type Requirement = {
  readonly name: string;
  readonly isMet: () => boolean;
  /** The Debian package that meets the requirement. */
  readonly debianPackage?: string;
};

const LARGE_DISK_BYTES = 12e9;
const OVERLAYFS_SUPER_MAGIC = 0x794c7630;
const CGROUP_CONTROLLERS = "/sys/fs/cgroup/cgroup.subtree_control";

/** Returns true if an absolute path exists, or a program is on `PATH`. */
function isInstalled(file: string): boolean {
  return (process.env["PATH"] ?? "")
    .split(delimiter)
    .some((directory) => existsSync(resolve(directory, file)));
}

/** A Debian package, which counts as installed if any of the files is. */
function debian(name: string, ...files: readonly string[]): Requirement {
  return {
    name: `package ${name}`,
    debianPackage: name,
    isMet: () => (files.length > 0 ? files : [name]).some(isInstalled),
  };
}

/** A program that Debian does not package, or only in a version that is too old. */
function program(name: string): Requirement {
  return { name: `${name} on PATH`, isMet: () => isInstalled(name) };
}

function outputOf(program: string, ...args: readonly string[]): string {
  const { status, stdout } = spawnSync(program, args, { encoding: "utf8" });
  return status === 0 ? stdout.trim() : "";
}

const ROOT: Requirement = { name: "root", isMet: () => process.getuid?.() === 0 };
const HISTORY: Requirement = {
  name: "the full Git history",
  isMet: () => outputOf("git", "rev-parse", "--is-shallow-repository") === "false",
};
const GO: Requirement = {
  name: "Go 1.25",
  isMet: () => Number(/go1\.(\d+)/.exec(outputOf("go", "version"))?.[1]) >= 25,
};
const LARGE_DISK: Requirement = {
  name: `${LARGE_DISK_BYTES / 1e9} GB in the temporary directory`,
  isMet() {
    const { bavail, bsize } = statfsSync(tmpdir());
    return bavail * bsize >= LARGE_DISK_BYTES;
  },
};
const IMAGE_STORE: Requirement = {
  name: "a temporary directory that is not on overlayfs",
  isMet: () => statfsSync(tmpdir()).type !== OVERLAYFS_SUPER_MAGIC,
};
const MEMORY_CGROUP: Requirement = {
  name: "the memory controller for new cgroups",
  isMet: () =>
    existsSync(CGROUP_CONTROLLERS)
      ? readFileSync(CGROUP_CONTROLLERS, "utf8").includes("memory")
      : existsSync("/sys/fs/cgroup/memory/memory.limit_in_bytes"),
};
const WINDOWS_NODE: Requirement = {
  name: "the path of node.exe in CIRUELA_WINDOWS_NODE",
  isMet: () => existsSync(process.env["CIRUELA_WINDOWS_NODE"] ?? ""),
};
const GCC = debian("gcc", "cc");
const STRACE = debian("strace");
const NGINX = debian("nginx");
const NFTABLES = debian("nftables", "nft");
const SYSTEMD = debian("systemd", "systemd-analyze");
const PYTHON = debian("python3", "/usr/bin/python3");
const FUSE = [ROOT, { name: "/dev/fuse", isMet: () => existsSync("/dev/fuse") }];
const NAMESPACES = [ROOT, debian("iproute2", "ip"), debian("util-linux", "nsenter")];
const LOOP_DISKS = [ROOT, debian("e2fsprogs", "mkfs.ext4"), debian("mount", "losetup"), PYTHON];
const NSPAWN_NETWORK = [
  ...NAMESPACES,
  debian("systemd-container", "systemd-nspawn"),
  debian("mmdebstrap"),
  debian("openssh-client", "ssh"),
];
const BOOTED_SYSTEM = [...NAMESPACES, SYSTEMD, debian("adduser"), debian("debconf")];
const POLKIT_SYSTEM = [
  ...NAMESPACES,
  SYSTEMD,
  debian("dbus", "dbus-daemon"),
  debian("polkitd", "pkcheck"),
  debian("curl"),
];
const CONTAINER = [debian("bubblewrap", "bwrap"), debian("busybox-static", "/usr/share/doc/busybox-static")];
const IMAGE_BUILD = [...NAMESPACES, debian("mmdebstrap"), debian("podman"), IMAGE_STORE];

/** A part has the requirements of every key that its name starts with. */
export const REQUIREMENTS: Readonly<Record<string, readonly Requirement[]>> = {
  "browser/": [
    debian("chromium", process.env["CHROMIUM"] ?? "chromium", "chromium-browser", "google-chrome"),
    debian("fonts-dejavu-core", "/usr/share/fonts/truetype/dejavu"),
  ],
  "browser/dashboard-tls-and-proxy": [NGINX, debian("firefox-esr", process.env["FIREFOX"] ?? "firefox-esr")],
  "browser/documentation-site": [NGINX],
  "browser/web-application": [NGINX],
  chaos: [...NAMESPACES, ...LOOP_DISKS],
  "check-hooks-and-canary": [NGINX],
  "consistency/": [HISTORY],
  "consistency/conditional-changes": [...NAMESPACES, NFTABLES],
  "degraded-environment": [ROOT, debian("mount", "losetup"), debian("util-linux", "nsenter"), STRACE],
  doctor: [...NAMESPACES, NFTABLES],
  "examples/application": [debian("curl")],
  "examples/container-root": [debian("curl"), ...CONTAINER],
  "examples/currency-rates": [SYSTEMD],
  "examples/debian-repository": [
    NGINX,
    debian("dpkg-dev", "dpkg-scanpackages"),
    debian("openssh-client", "ssh-keygen"),
    ...["gpg", "gpg-agent", "jq"].map((name) => debian(name)),
  ],
  "examples/feature-flags": [debian("curl"), debian("python3")],
  "examples/search-index": [debian("sqlite3")],
  "examples/static-site": [debian("curl"), NGINX],
  "faults/": [...LOOP_DISKS, STRACE],
  "fleet-lifecycle": NAMESPACES,
  "fuse-mount": [
    ...FUSE,
    ...["git", "make", "python3", "rsync", "sqlite3", "vim"].map((name) => debian(name)),
  ],
  "hostile/": [ROOT],
  "hostile/abusive-connections": [GCC],
  "hostile/closed-cluster": [debian("tcpdump")],
  "hostile/memory-cgroup": [MEMORY_CGROUP],
  "hunt-workflow": [debian("git")],
  "large-files": [...LOOP_DISKS, debian("xfsprogs", "mkfs.xfs"), debian("btrfs-progs", "mkfs.btrfs")],
  "large-rollback": [LARGE_DISK],
  "mutation-score": [debian("git")],
  "names/": [
    ...FUSE,
    GCC,
    debian("libfuse3-dev", "/usr/include/fuse3/fuse.h"),
    debian("gocryptfs"),
    debian("ntfs-3g", "mkntfs"),
  ],
  "npm-install": [debian("git")],
  "packaging/day-two": [...NSPAWN_NETWORK, HISTORY, NFTABLES],
  "packaging/debian-package": [...BOOTED_SYSTEM, debian("man-db", "mandb"), debian("lintian")],
  "packaging/executable": [...BOOTED_SYSTEM, ...FUSE, debian("curl")],
  "packaging/github-action": [debian("curl")],
  "packaging/helm-": [program("helm")],
  "packaging/helm-upgrade": [...NAMESPACES, ...["etcd", "kubectl", "kube-apiserver"].map(program)],
  "packaging/kubernetes": [
    ...IMAGE_BUILD,
    ...["catatonit", "containerd", "openssl", "runc"].map((name) => debian(name)),
    debian("containernetworking-plugins", "/usr/lib/cni/bridge"),
    debian("dnsmasq-base", "dnsmasq"),
    ...[
      "etcd",
      "helm",
      "kubectl",
      "kubelet",
      "kube-apiserver",
      "kube-controller-manager",
      "kube-scheduler",
    ].map(program),
  ],
  "packaging/podman": [...IMAGE_BUILD, SYSTEMD, debian("crun")],
  "packaging/prometheus-": [debian("prometheus")],
  "packaging/release": [
    ...IMAGE_BUILD,
    program("helm"),
    program("actionlint"),
    debian("crun"),
    debian("curl"),
    debian("openssh-client", "ssh-keygen"),
  ],
  "packaging/setup": [...NSPAWN_NETWORK, HISTORY, STRACE],
  "packaging/setup-downgrade": [...NSPAWN_NETWORK, HISTORY],
  "packaging/setup-upgrade": [...NSPAWN_NETWORK, HISTORY],
  "packaging/setup-from-ci": [...NSPAWN_NETWORK, HISTORY, debian("curl")],
  "packaging/systemd-unit-hardening": [SYSTEMD],
  "packaging/tutorial": NSPAWN_NETWORK,
  "paths/path-confinement": [ROOT, STRACE],
  "paths/symlink-race": [ROOT, GCC],
  "power-cut/": [...LOOP_DISKS, STRACE, GCC],
  "reader-examples": [GO, debian("php-cli", "php")],
  "readers-during-deploys": [debian("python3")],
  "recipes/": [ROOT, debian("util-linux", "setpriv")],
  "recipes/binary": [...POLKIT_SYSTEM, GCC],
  "recipes/certificates": [NGINX, debian("openssl")],
  "recipes/container-root": CONTAINER,
  "recipes/model": [debian("fasttext")],
  "recipes/node": POLKIT_SYSTEM,
  "recipes/php": [NGINX, debian("php-fpm", "/usr/share/doc/php-fpm")],
  "recipes/prometheus": [debian("prometheus")],
  "recipes/python": [...POLKIT_SYSTEM, debian("gunicorn"), debian("python3-pip", "/usr/bin/pip3")],
  "recipes/services": POLKIT_SYSTEM,
  "recipes/sqlite": [debian("sqlite3")],
  "recipes/traefik": [program("traefik")],
  "record-compatibility": [HISTORY],
  "script-compatibility": [HISTORY],
  "ssh-proxy": [ROOT, debian("openssh-server", "/usr/sbin/sshd"), debian("procps", "pgrep")],
  "stored-data": [HISTORY],
  "windows/": [debian("wine"), debian("wine64", "wine64", "/usr/lib/wine/wine64"), WINDOWS_NODE],
};

export function requirementsOf(part: string): readonly Requirement[] {
  return [
    ...new Set(Object.entries(REQUIREMENTS).flatMap(([prefix, all]) => (part.startsWith(prefix) ? all : []))),
  ];
}

export function findMissingRequirements(part: string): readonly string[] {
  return requirementsOf(part).flatMap(({ name, isMet }) => (isMet() ? [] : [name]));
}

export function expectRequirements(part: string): void {
  const missing = findMissingRequirements(part);
  if (missing.length > 0) throw new Error(`${part} needs ${missing.join(", ")}`);
}
