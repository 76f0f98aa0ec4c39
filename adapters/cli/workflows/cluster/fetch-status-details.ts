/**
 * Fetches the information that `ciruela status` shows besides the survey: the security mode, the signer of each
 * version, the base directories of each server, the voters and drift. A failed request only leaves its part empty.
 */
import type { VersionSigner } from "../../../../kernel/client/deployment/history.ts";
import {
  isAuthorUnknown,
  type ListedVersion,
  type SurveyedServer,
  parseListedVersions,
} from "../../../../kernel/client/survey/survey.ts";
import type { VPath } from "../../../../kernel/core/model/ids.ts";
import {
  historyPagePath,
  type JsonPage,
  parseClusterConfigsPage,
} from "../../../../kernel/boundary/status/status-page-parser.ts";
import {
  type Diagnostics,
  DIAGNOSTICS_ROUTE,
  parseDiagnostics,
} from "../../../../kernel/boundary/status/diagnostics-page.ts";
import { parseServerSetup } from "../../../../kernel/boundary/status/server-status.ts";
import type { SecurityMode } from "../../../../kernel/boundary/security-mode.ts";
import type { Annotations } from "../../../../kernel/core/model/record.ts";
import { releaseIdOf } from "../../../../kernel/core/model/release.ts";
import { recordSurvey, type BuildIds } from "../../../../kernel/client/deployment/build-ids.ts";
import { formatSignerNames } from "../../../client/report/notices/version-provenance.ts";
import { compareNames, groupBy } from "../../../client/report/format.ts";
import { type ClusterDetails, type Drift, signerKey } from "../../output/terminal/status-table.ts";
import {
  createStatusClient,
  type StatusClient,
  mapConcurrently,
} from "../../../client/connection/status-client.ts";
import type { SurveyedServerAccess } from "../../../client/connection/access-denials.ts";
import { createServerNames } from "../../../client/report/server-names.ts";
import { compareDeployKeys, explainManagedFiles, findUnlistedSenders } from "./drift.ts";
import { assessVoters, type VoterHealth } from "./voter-health.ts";
import { identifySigner } from "../../../client/trust/identify-signer.ts";
import { NO_TRUST } from "../../../client/trust/trusted-keys.ts";
import { ClusterAccess } from "../../../client/connection/cluster-access.ts";
import { labelOf } from "../../../client/report/version-label.ts";

/** Maximum number of versions whose signer is looked up, newest first, since each lookup costs one request. */
const VERSIONS_MAX = 500;
const AUTHOR_QUERIES_MAX = 4;
const MODE_QUERIES_MAX = 8;
const VOTER_LIST_QUERIES_MAX = 8;
/** Each diagnostics page lists every peer, so fetching all of them has a quadratic cost. */
const COMPARED_SERVERS_MAX = 100;
const MODES_BY_EXPOSURE: readonly SecurityMode[] = ["open", "mixed", "closed"];

export async function fetchClusterDetails(
  servers: readonly SurveyedServer[],
  access: ClusterAccess,
  builds: BuildIds,
): Promise<ClusterDetails> {
  const pages = createStatusClient(access);
  const direct = servers.filter(({ answered, relayedBy }) => answered && relayedBy === undefined);
  const [mode, versions, configured] = await Promise.all([
    fetchMode(direct, pages),
    fetchLiveVersions(servers, pages),
    fetchConfigured(direct[0], pages),
  ]);
  for (const { image, release } of versions) if (release !== undefined) builds.set(image, release.id);
  recordSurvey(builds, servers);
  return {
    mode,
    signers: await nameSigners(versions),
    annotations: annotationsByVersion(versions.map((each) => ({ ...each, annotations: labelOf(each) }))),
    deployedAt: new Map(
      versions.flatMap((each) => (each.source ? [[signerKey(each), each.source.timestamp] as const] : [])),
    ),
    builds,
    configured,
  };
}

type DiagnosticsSource = (server: SurveyedServer) => Promise<Diagnostics | null>;

/** Returns a function that fetches each server's page only once. */
export function createDiagnosticsSource(access: ClusterAccess): DiagnosticsSource {
  const pages = createStatusClient(access);
  const requests = new Map<SurveyedServer, Promise<Diagnostics | null>>();
  return (server) => {
    const request = requests.get(server) ?? pages.getFrom(server, DIAGNOSTICS_ROUTE).then(parseDiagnostics);
    requests.set(server, request);
    return request;
  };
}

export async function fetchDrift(
  servers: readonly SurveyedServerAccess[],
  path: VPath | null,
  diagnosticsOf: DiagnosticsSource,
): Promise<Drift> {
  const names = createServerNames(servers);
  const queried = new Set(servers.filter(({ answered }) => answered).slice(0, COMPARED_SERVERS_MAX));
  const named = servers.map((survey) => ({ survey, name: names.of(survey) }));
  const compared = await mapConcurrently(
    named.toSorted((a, b) => compareNames(a.name, b.name)),
    async (each) => ({
      ...each,
      diagnostics: queried.has(each.survey) ? await diagnosticsOf(each.survey) : null,
    }),
  );
  const messages = servers.flatMap(({ problems }) => problems.map(({ what }) => what));
  return {
    keys: compareDeployKeys(compared, path),
    unlisted: findUnlistedSenders(compared),
    note: explainManagedFiles(compared, messages),
  };
}

/** Fetches the voter lists from a few servers, and then the state of each voter from that voter. */
export async function fetchVoterHealth(
  servers: readonly SurveyedServerAccess[],
  path: VPath | null,
  diagnosticsOf: DiagnosticsSource,
): Promise<readonly VoterHealth[]> {
  const fetched = new Map<SurveyedServerAccess, Diagnostics | null>();
  const assessWith = async (queried: readonly SurveyedServerAccess[]): Promise<readonly VoterHealth[]> => {
    await mapConcurrently(queried, async (server) => fetched.set(server, await diagnosticsOf(server)));
    return assessVoters(
      servers.map((survey) => ({ survey, diagnostics: fetched.get(survey) ?? null })),
      path,
    );
  };
  const sources = servers.filter(
    ({ features, isConfigured }) => features.includes("membership") && isConfigured !== false,
  );
  const sample = await assessWith(sources.slice(0, VOTER_LIST_QUERIES_MAX));
  const voters = new Set(sample.flatMap(({ list }) => list.voters.map(({ machine_id: machine }) => machine)));
  return assessWith(
    servers.filter((server) => server.answered && voters.has(server.machine) && !fetched.has(server)),
  );
}

/**
 * Returns the weakest security mode among the queried servers. A server that reports no mode predates TLS and counts as
 * open.
 */
async function fetchMode(
  servers: readonly SurveyedServer[],
  pages: StatusClient,
): Promise<SecurityMode | null> {
  const queried = servers.slice(0, MODE_QUERIES_MAX);
  const statuses = await Promise.all(queried.map(({ address }) => pages.get(address, "/status/")));
  const setups = statuses.filter((page) => page !== null).map(parseServerSetup);
  const modes = setups.map(({ hasSecurity, mode }) => (hasSecurity ? mode : "open"));
  return MODES_BY_EXPOSURE.find((mode) => modes.includes(mode)) ?? null;
}

function annotationsByVersion(
  versions: readonly (Pick<LiveVersion, "path" | "image"> & {
    readonly annotations?: Annotations | undefined;
  })[],
): ReadonlyMap<string, Annotations> {
  return new Map(
    versions.flatMap((version) =>
      version.annotations === undefined ? [] : [[signerKey(version), version.annotations] as const],
    ),
  );
}

async function nameSigners(versions: readonly LiveVersion[]): Promise<ReadonlyMap<string, string>> {
  const nameOf = async (version: LiveVersion) =>
    [
      signerKey(version),
      formatSignerNames(
        await identifySigner(version.isRevoked ? version : (version.source ?? version), NO_TRUST),
      ),
    ] as const;
  return new Map(await Promise.all(versions.map(nameOf)));
}

export type LiveVersionFacts = {
  readonly annotations: ReadonlyMap<string, Annotations>;
  /** The versions that are live on a server although the servers no longer accept their signatures. */
  readonly revoked: readonly (LiveVersion & { readonly signer: VersionSigner })[];
};

/** Fetches what the plain and JSON formats report about the live versions. */
export async function fetchLiveVersionFacts(
  servers: readonly SurveyedServer[],
  access: ClusterAccess,
): Promise<LiveVersionFacts> {
  const versions = await fetchLiveVersions(servers, createStatusClient(access));
  const revoked = versions
    .filter(({ isRevoked }) => isRevoked)
    .map(async (each) => ({ ...each, signer: await identifySigner(each.revokedAuthor ?? each, NO_TRUST) }));
  return { annotations: annotationsByVersion(versions), revoked: await Promise.all(revoked) };
}

/** `source` is the deployment of the build, if a later job has only added its assets to it. */
type LiveVersion = ListedVersion & { readonly path: VPath; readonly source?: ListedVersion | undefined };

/** Returns the history entries of the live versions, newest first. */
export async function fetchLiveVersions(
  servers: readonly SurveyedServer[],
  pages: StatusClient,
  limit = VERSIONS_MAX,
): Promise<readonly LiveVersion[]> {
  const copies = servers.flatMap((server) =>
    server.holdings.filter(({ state }) => state === "complete").map((holding) => ({ ...holding, server })),
  );
  // Sort the newest signatures first. RFC 3339 timestamps in UTC can be compared as strings.
  const newestFirst = copies.toSorted((a, b) => Number(a.since < b.since) - Number(a.since > b.since));
  const groups = [...groupBy(newestFirst, signerKey).values()].slice(0, limit);
  const versions = await mapConcurrently(groups, async (group) => {
    const newest = group.filter(({ since }) => since === group[0]?.since);
    const direct = newest.filter(({ server }) => server.relayedBy === undefined);
    let found: readonly LiveVersion[] = [];
    for (const { server, path, image } of (direct.length > 0 ? direct : newest).slice(
      0,
      AUTHOR_QUERIES_MAX,
    )) {
      const history = await historyAt(server, path, pages);
      const listed = history.find((each) => each.image === image);
      const source = history.find(
        (each) =>
          listed?.role === "assets" &&
          each.release?.isDerived !== true &&
          releaseIdOf(each) === releaseIdOf(listed),
      );
      if (listed !== undefined) found = [{ ...listed, path, source }];
      if (listed === undefined || listed.isRevoked || !isAuthorUnknown(listed)) break;
    }
    return found;
  });
  return versions.flat();
}

async function historyAt(
  server: SurveyedServer,
  path: VPath,
  pages: StatusClient,
): Promise<readonly ListedVersion[]> {
  // A survey of a single path already includes the version history, so no request is needed.
  if (server.versions !== null && server.versions.length > 0) return server.versions;
  if (server.relayedBy !== undefined) return [];
  return parseListedVersions((await pages.get(server.address, historyPagePath(path))) ?? {}, path);
}

/**
 * Fetches the base directories of every server from one server, which learns its peers' configuration through gossip.
 */
async function fetchConfigured(
  server: SurveyedServer | undefined,
  pages: StatusClient,
): Promise<ClusterDetails["configured"]> {
  const configured = new Map<string, ReadonlySet<string>>();
  if (server === undefined) return configured;
  const get = (target: string): Promise<JsonPage | null> => pages.get(server.address, target);
  const [own, peers] = await Promise.all([get("/configs/"), get("/cluster/configs/")]);
  for (const [machine, directories] of parseClusterConfigsPage(peers))
    configured.set(machine, new Set(directories.map((directory) => String(directory).slice(1))));
  if (own !== null && server.machine !== null) configured.set(server.machine, new Set(Object.keys(own)));
  return configured;
}
