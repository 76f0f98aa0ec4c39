/** The requests that `setup` sends to the cluster as an ordinary client, with the user's deploy keys. */
import { setTimeout } from "node:timers/promises";
import { parseEntry } from "../../../kernel/client/setup/files/applied-state.ts";
import type { Server } from "../../../kernel/client/setup/hosts/host.ts";
import { ClusterAccess } from "../../client/connection/cluster-access.ts";
import { createStatusClient } from "../../client/connection/status-client.ts";
import { DEFAULT_PORT } from "../../client/input/hosts.ts";
import { surveyWithRetry } from "../../client/read/read-image.ts";
import { discoverSigningKeys } from "../../crypto/ssh-keys/key-discovery.ts";
import { parsePublicKeys, printFingerprint } from "../../crypto/ssh-keys/public-keys.ts";
import { SYSEXIT } from "../session/exit-status.ts";
import { awaitSafeRemoval } from "../workflows/cluster/await-safe-removal.ts";
import { fetchLiveVersions } from "../workflows/cluster/fetch-status-details.ts";
import type { Session } from "./session.ts";

type Connection = { readonly access: ClusterAccess; readonly entryPoints: readonly string[] };

const SURVEY_TIMEOUT_MS = 15_000;
const LISTING_TIMEOUT_MS = 30_000;

function keySelectionOf({ command, target }: Session) {
  const identity = command.identity ?? target?.identity ?? null;
  return { files: identity === null ? [] : [identity], variables: [] };
}

/** Returns the fingerprints of the keys that this user signs with. */
export async function findOwnKeys(session: Session): Promise<readonly string[]> {
  const { keys } = await discoverSigningKeys(keySelectionOf(session), process.env);
  return keys.map(({ publicKey }) => printFingerprint(publicKey));
}

/** Returns null if the project has no usable target. */
async function withConnection<Value>(
  session: Session,
  query: (connection: Connection) => Promise<Value>,
): Promise<Value | null> {
  const { target } = session;
  if (target === null) return null;
  const selection = keySelectionOf(session);
  const { keys } = await discoverSigningKeys(selection, process.env);
  const closing = new AbortController();
  const access = new ClusterAccess(DEFAULT_PORT, closing.signal);
  // The final check reports the faults of connections.
  const ignore = (): void => {};
  const options = {
    cluster: target.cluster,
    isClusterFromProject: true,
    proxy: target.proxy ?? undefined,
    port: DEFAULT_PORT,
  };
  const { ok } = access.configure(
    { ...selection, ...options, isOneCluster: true, keys, notify: ignore, warn: ignore },
    process.env,
  );
  try {
    return ok ? await query({ access, entryPoints: target.hosts }) : null;
  } finally {
    closing.abort();
  }
}

/** Returns null if the cluster does not respond in time, because nothing may block a revocation. */
function listLiveVersions(session: Session, limit?: number) {
  const list = async (connection: Connection) => {
    const servers = await surveyWithRetry(null, { ...connection, deadlineMs: SURVEY_TIMEOUT_MS });
    return servers.some(({ answered }) => answered)
      ? fetchLiveVersions(servers, createStatusClient(connection.access), limit)
      : null;
  };
  return withConnection(session, (connection) =>
    Promise.race([list(connection), setTimeout(LISTING_TIMEOUT_MS, null, { ref: false })]),
  );
}

/** Returns the live paths by the fingerprint of their signer, or null if they are unknown. */
export async function fetchSignedPaths(
  session: Session,
): Promise<ReadonlyMap<string, readonly string[]> | null> {
  const versions = await listLiveVersions(session, Infinity);
  const paths = new Map<string, Set<string>>();
  for (const { path, signers } of versions ?? [])
    for (const id of signers.flatMap(({ key }) =>
      parsePublicKeys("", Buffer.from(key)).keys.map(printFingerprint),
    ))
      paths.set(id, (paths.get(id) ?? new Set<string>()).add(path));
  return versions && new Map(Array.from(paths, ([id, own]) => [id, [...own].toSorted()]));
}

/** Returns the paths that a new server could never fetch, because the servers no longer accept their signatures. */
export async function fetchRevokedPaths(session: Session): Promise<readonly string[]> {
  // The map keeps the newest version of each path.
  const newest = new Map(
    ((await listLiveVersions(session)) ?? []).toReversed().map((each) => [each.path, each]),
  );
  return [...newest.values()]
    .filter((each) => each.isRevoked && each.revokedAuthor === undefined)
    .map(({ path }) => path);
}

/** Waits as `ciruela safe-to-remove` does, and returns true if the servers may be switched off. */
export async function awaitRemoval(leaving: readonly Server[], session: Session): Promise<boolean> {
  const { directory, history, command, reporter } = session;
  const entries = [
    ...(directory?.baseline.servers.map(parseEntry) ?? []),
    ...(directory?.servers ?? []),
    ...(history?.commits.flatMap(({ servers }) => servers ?? []) ?? []),
  ];
  const names = leaving.map(
    ({ address }) => entries.find((each) => each.address === address)?.client ?? address,
  );
  const entryPoints = [...new Set([...(directory?.servers.map(({ client }) => client) ?? []), ...names])];
  const status = await withConnection(session, ({ access }) =>
    awaitSafeRemoval({ access, names, entryPoints, deadlineMs: command.waitMs }, reporter),
  );
  return status === SYSEXIT.ok;
}
