/** Decides which program a host gets, if any. */
import { type Fault, faultOf } from "../fault.ts";
import { byCodeUnit } from "../files/managed-files.ts";
import type { Host } from "../hosts/host.ts";

export type Program = {
  readonly kind: "executable" | "package";
  readonly name: string;
  /** For a file that does not state its release, the client's. The upload verifies it. */
  readonly release: string;
  /** The hash of a file of `--install`, which tells two builds of one release apart. */
  readonly build: string | null;
  /** As `uname -m` prints it. Null for a package that no host could read. */
  readonly cpu: string | null;
  /** The disk space that the installation needs. */
  readonly bytes: number;
};

export type ProgramOffer = {
  /** The client's release. */
  readonly version: string;
  /** In the order of preference. The first one determines the release to install. */
  readonly programs: readonly Program[];
  readonly upgrades: boolean;
};

export const CPUS = [
  { uname: "x86_64", node: "x64", debian: "amd64", elf: 0x3e },
  { uname: "aarch64", node: "arm64", debian: "arm64", elf: 0xb7 },
] as const;

/**
 * The oldest release to install. It must open this release's data, run under its unit and polkit rule, and reject every
 * setting that it would misread. Raise it if a change breaks one of these conditions.
 */
const RELEASE_MIN = "1.0.0-alpha.5";
const MIB = 2 ** 20;

/** Compares two releases by the rules of Semantic Versioning. */
export function compareReleases(a: string, b: string): number {
  if (a === b) return 0;
  const pad = (text: string): string => text.replace(/\d+/g, (digits) => digits.padStart(20, "0"));
  const [[coreA = "", preA], [coreB = "", preB]] = [pad(a).split(/-(.*)/), pad(b).split(/-(.*)/)];
  if (coreA !== coreB) return byCodeUnit(coreA, coreB);
  return preA === undefined || preB === undefined
    ? Number(preA === undefined) - Number(preB === undefined)
    : byCodeUnit(preA, preB);
}

export const releaseToInstall = ({ programs, version }: Omit<ProgramOffer, "upgrades">): string =>
  programs[0]?.release ?? version;

/** Only a file of an older release causes a downgrade, never an older client. `--no-upgrade` does not prevent it. */
export function needsDowngrade({ state }: Host, offer: ProgramOffer): boolean {
  return [offer.version, state.version].every(
    (each) => each !== "" && compareReleases(releaseToInstall(offer), each) < 0,
  );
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
  return programs.find(
    ({ kind, cpu, release }) =>
      allowed.includes(kind) && (cpu ?? state.cpu) === state.cpu && release === programs[0]?.release,
  );
}

export function needsProgram(host: Host, offer: ProgramOffer): boolean {
  const { programs, upgrades } = offer;
  const release = releaseToInstall(offer);
  const { installation, isHalfInstalled, version: installed } = host.state;
  if (installation === null || installed === "" || isHalfInstalled || needsDowngrade(host, offer))
    return true;
  const build = findFittingProgram(host, programs)?.build ?? null;
  const isOtherBuild = installed === release && build !== null && host.build !== build;
  return upgrades && (compareReleases(installed, release) < 0 || isOtherBuild);
}

/** Returns why the files of `--install` suit no host. */
export function findReleaseFault({ version, programs }: ProgramOffer): Fault | null {
  const [first, ...others] = programs.filter(({ build }) => build !== null);
  if (first === undefined) return null;
  const refuse = (reason: string): Fault =>
    faultOf("no_program", null, `${first.name} is ${first.release}, but ${reason}`);
  const other = others.find(({ release }) => release !== first.release);
  if (other !== undefined) return refuse(`${other.name} is ${other.release}: give files of one release`);
  if (compareReleases(first.release, version) > 0)
    return refuse(`this client is ${version}: use the same release for both`);
  return compareReleases(first.release, RELEASE_MIN) < 0
    ? refuse(
        `this client installs nothing older than ${RELEASE_MIN}: use the same release for both, or to go further back, follow "Downgrades" in docs/migrate.md`,
      )
    : null;
}

/** Returns why a host that needs a program cannot get one. */
export function findProgramFault(host: Host, hosts: readonly Host[], offer: ProgramOffer): Fault | null {
  const { version, programs } = offer;
  const release = releaseToInstall(offer);
  const { state, label } = host;
  const cpu = CPUS.find(({ uname }) => uname === state.cpu);
  const program = findFittingProgram(host, programs);
  // This client cannot know whether an older release opens the data of a later one.
  const newer = hosts.find(
    (each) => each.state.version !== "" && compareReleases(each.state.version, version) > 0,
  );
  const installed = `this host has ${state.version === "" ? "a broken installation" : `release ${state.version}`}`;
  const orKeep =
    state.version === "" || state.isHalfInstalled || needsDowngrade(host, offer)
      ? ""
      : ", or add --no-upgrade";
  const refuse = (message: string): Fault => faultOf("no_program", label, message);
  if (newer !== undefined)
    return refuse(
      `setup would install ${release} here, but ${newer.label} has ${newer.state.version}: use a client of that release`,
    );
  if (state.installation === "other")
    return refuse(
      `${installed}, which setup did not install: replace it in the way that you installed it${orKeep}`,
    );
  if (program === undefined)
    return refuse(
      state.installation === "package"
        ? `${installed} from a Debian package: add --install with the ${cpu?.debian} package of ${release}${orKeep}`
        : `${release === version ? "this client cannot install itself" : "no file of --install can be installed"} on ${state.cpu}: add --install ciruela-${release}-linux-${cpu?.node}, which docs/reference/platforms.md shows how to build`,
    );
  const message = `the installation needs ${Math.ceil(program.bytes / MIB)} MiB, but /usr/local has ${Math.floor(state.freeBytes / MIB)} MiB: free up disk space`;
  return state.freeBytes < program.bytes ? faultOf("unsuitable_host", label, message) : null;
}
