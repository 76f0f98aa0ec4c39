/**
 * Decides whether to download blocks that 0.6.12 servers will request from the client even though the previous version
 * contains them.
 *
 * Those servers stop serving the previous version as soon as the new one is uploaded, so the blocks must be downloaded
 * first. This is unnecessary if the cluster has at least one current server.
 */
import type { CopyOptions, PreviousVersion } from "../blocks/copy-version.ts";
import { findLegacyServers } from "./legacy-servers.ts";

export async function areAllServersLegacy(
  { path, entryPoints }: Pick<PreviousVersion, "path" | "entryPoints">,
  options: CopyOptions,
): Promise<boolean> {
  const { answered, old } = await findLegacyServers(path, options, entryPoints);
  return answered > 0 && old.length === answered;
}
