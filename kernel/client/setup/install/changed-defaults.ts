/** The defaults that a release has changed. An upgrade must not change a server's behaviour, so the operator states them first. */
import { type Fault, faultOf } from "../fault.ts";
import type { Formats } from "../files/formats.ts";
import { SERVER_FILE } from "../files/managed-files.ts";
import type { Host } from "../hosts/host.ts";
import { compareReleases, type ProgramOffer, releaseToInstall } from "./program-choice.ts";

/** The first release in which hooks run in an empty directory, and a cluster key means `closed`. */
const SAFE_DEFAULTS_RELEASE = "1.0.0-alpha.8";

const hasSafeDefaults = (release: string): boolean => compareReleases(release, SAFE_DEFAULTS_RELEASE) >= 0;

function selectOutdated(members: readonly Host[], offer: ProgramOffer): readonly Host[] {
  if (!hasSafeDefaults(releaseToInstall(offer))) return [];
  return members.filter(({ state: { version } }) => version !== "" && !hasSafeDefaults(version));
}

function hasUnplacedHook({ state }: Host, formats: Formats): boolean {
  return formats
    .layoutOf(state.files)
    .hooks.some(({ command, directory }) => command.length > 0 && directory === undefined);
}

/** Returns true if a member's behaviour may depend on an earlier default. The new program itself checks the mode. */
export function dependsOnDefaults(members: readonly Host[], offer: ProgramOffer, formats: Formats): boolean {
  return selectOutdated(members, offer).some(
    (each) =>
      hasUnplacedHook(each, formats) ||
      formats.parseSettings(each.state.files.get(SERVER_FILE) ?? "")?.has("mode") !== true,
  );
}

export function findUnplacedHooks(
  members: readonly Host[],
  offer: ProgramOffer,
  formats: Formats,
): readonly Fault[] {
  if (!selectOutdated(members, offer).some((each) => hasUnplacedHook(each, formats))) return [];
  const message = `hooks ran in the deployed files, but ${releaseToInstall(offer)} runs them in an empty directory: check that they name those files as {}/NAME or through $CIRUELA_DIR, add \`hook-directory: empty\` to ${SERVER_FILE}, and run \`ciruela setup --yes\`; \`hook-directory: none\` keeps the old place`;
  return [faultOf("invalid_configuration", null, message)];
}
