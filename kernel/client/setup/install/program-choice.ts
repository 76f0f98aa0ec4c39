/** Decides which program a host gets, if any. */
import { type Fault, faultOf } from "../fault.ts";
import { byCodeUnit } from "../files/managed-files.ts";
import type { Host } from "../hosts/host.ts";

export type Program = {
  readonly kind: "executable" | "package";
  readonly name: string;
  /** The hash of a file of `--install`, which tells two builds of one release apart. */
  readonly build: string | null;
  /** As `uname -m` prints it. Null for a package whose file name does not say. */
  readonly cpu: string | null;
  /** The disk space that the installation needs. */
  readonly bytes: number;
};

export type ProgramOffer = {
  /** The client's release. */
  readonly version: string;
  /** In the order of preference. */
  readonly programs: readonly Program[];
  readonly upgrades: boolean;
};

export const CPUS = [
  { uname: "x86_64", node: "x64", debian: "amd64", elf: 0x3e },
  { uname: "aarch64", node: "arm64", debian: "arm64", elf: 0xb7 },
] as const;

const MIB = 2 ** 20;

/** Compares two releases by the rules of Semantic Versioning. */
export function compareReleases(a: string, b: string): number {
  const pad = (text: string): string => text.replace(/\d+/g, (digits) => digits.padStart(20, "0"));
  const [[coreA = "", preA], [coreB = "", preB]] = [pad(a).split(/-(.*)/), pad(b).split(/-(.*)/)];
  if (coreA !== coreB) return byCodeUnit(coreA, coreB);
  return preA === undefined || preB === undefined
    ? Number(preA === undefined) - Number(preB === undefined)
    : byCodeUnit(preA, preB);
}

/** Returns the program that fits a host's processor, and the form in which it was installed. */
export function findFittingProgram<Offered extends Program>(
  { state }: Host,
  programs: readonly Offered[],
): Offered | undefined {
  const kinds = {
    setup: ["executable"],
    package: ["package"],
    other: [],
    none: ["executable", ...(state.hasDpkg ? ["package"] : [])],
  };
  const allowed: readonly string[] = kinds[state.installation ?? "none"];
  return programs.find(({ kind, cpu }) => allowed.includes(kind) && (cpu ?? state.cpu) === state.cpu);
}

export function needsProgram(host: Host, { version, programs, upgrades }: ProgramOffer): boolean {
  const { installation, isHalfInstalled, version: installed } = host.state;
  if (installation === null || installed === "" || isHalfInstalled) return true;
  const build = findFittingProgram(host, programs)?.build ?? null;
  const isOtherBuild = installed === version && build !== null && host.build !== build;
  return upgrades && (compareReleases(installed, version) < 0 || isOtherBuild);
}

/** Returns why a host that needs a program cannot get one. */
export function findProgramFault(
  host: Host,
  hosts: readonly Host[],
  { version, programs }: ProgramOffer,
): Fault | null {
  const { state, label } = host;
  const cpu = CPUS.find(({ uname }) => uname === state.cpu);
  const program = findFittingProgram(host, programs);
  const newer = hosts.find(
    (each) => each.state.version !== "" && compareReleases(each.state.version, version) > 0,
  );
  const installed = `this host has ${state.version === "" ? "a broken installation" : `release ${state.version}`}`;
  const orKeep = state.version === "" || state.isHalfInstalled ? "" : ", or add --no-upgrade";
  const refuse = (message: string): Fault => faultOf("no_program", label, message);
  if (newer !== undefined)
    return refuse(
      `setup would install ${version} here, but ${newer.label} has ${newer.state.version}: use a client of that release`,
    );
  if (state.installation === "other")
    return refuse(
      `${installed}, which setup did not install: upgrade it in the way that you installed it${orKeep}`,
    );
  if (program === undefined)
    return refuse(
      state.installation === "package"
        ? `${installed} from a Debian package: add --install with the ${cpu?.debian} package of ${version}${orKeep}`
        : `this client cannot install itself on ${state.cpu}: add --install ciruela-${version}-linux-${cpu?.node}, which docs/reference/platforms.md shows how to build`,
    );
  const message = `the installation needs ${Math.ceil(program.bytes / MIB)} MiB, but /usr/local has ${Math.floor(state.freeBytes / MIB)} MiB: free up disk space`;
  return state.freeBytes < program.bytes ? faultOf("unsuitable_host", label, message) : null;
}
