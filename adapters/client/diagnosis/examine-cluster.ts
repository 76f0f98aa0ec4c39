/**
 * Collects the facts that the checks of `ciruela doctor` evaluate. A survey discovers the servers, and each server's
 * status and diagnostics pages are then fetched over the route that the survey found. Nothing is written to a server.
 */
import { DIAGNOSTICS_ROUTE, parseDiagnostics } from "../../../kernel/boundary/status/diagnostics-page.ts";
import { asObject } from "../../../kernel/boundary/status/json-values.ts";
import {
  parseServerSetup,
  parseServerStatus,
  type ServerStatus,
} from "../../../kernel/boundary/status/server-status.ts";
import { type JsonPage, parsePeersPage } from "../../../kernel/boundary/status/status-page-parser.ts";
import type { Address, VPath } from "../../../kernel/core/model/ids.ts";
import { openTcpConnection } from "../../net/proxy/tunnel.ts";
import { errnoOf } from "../../process/io/os-error.ts";
import type { ReadSettings } from "../settings.ts";
import type { SurveyedServerAccess } from "../connection/access-denials.ts";
import { createStatusClient, type StatusClient, mapConcurrently } from "../connection/status-client.ts";
import { fetchInventory } from "../read/fetch-inventory.ts";
import { surveyWithRetry } from "../read/read-image.ts";
import type { Proxy } from "../../net/proxy/proxy-url.ts";
import { findMissedRemovals } from "./missed-removals.ts";
import type { ClusterFacts, ExaminedServer } from "./cluster-facts.ts";
import { findBlockedTcpLinks, findUnauthorisedPaths } from "./server-probes.ts";
import { groupBy } from "../report/format.ts";

/** The survey has already reached these servers, so a slow response is no reason to give up on one. */
const PAGE_TIMEOUT_MS = 10_000;

type ExamineOptions = Pick<ReadSettings, "entryPoints" | "access" | "deadlineMs">;

/** @param probes false to skip the probes of ports, links and signatures, which a prediction does not need */
export async function examineCluster(
  path: VPath | null,
  options: ExamineOptions,
  probes = true,
): Promise<ClusterFacts> {
  const { entryPoints, access } = options;
  const pages = createStatusClient(access, { pageMs: PAGE_TIMEOUT_MS });
  const [surveyed, resolved] = await Promise.all([
    surveyWithRetry(path, { ...options, deadlineMs: access.withTunnelTime(options.deadlineMs) }),
    Promise.all(entryPoints.map(pages.resolve)),
  ]);
  const entryPointOf = ({ addresses }: SurveyedServerAccess): string | undefined =>
    entryPoints.find((_, at) => resolved[at]?.some((address) => addresses.includes(address)));
  const examined = await mapConcurrently(surveyed, (each) =>
    examineServer(each, entryPointOf(each), pages, probes, access.proxy),
  );
  const servers = withDisplayNames(examined).toSorted((a, b) =>
    a.name.localeCompare(b.name, "en", { numeric: true }),
  );
  const up = servers.filter(({ isUp }) => isUp);
  const probed = probes ? up : [];
  return {
    path,
    entryPoints,
    unresolved: entryPoints.filter((_, at) => resolved[at]?.length === 0),
    isProxied: access.proxy !== null,
    diagnostics: access.diagnostics,
    servers,
    up,
    blockedLinks: await findBlockedTcpLinks(probed, pages.get),
    missedRemovals: await findMissedRemovals(probes ? surveyed : [], pages.getFrom),
    unauthorisedPaths: await findUnauthorisedPaths(probed, pages.getFrom),
  };
}

/** Checks the signers of all other paths too, because a new server cannot catch up while any of them is revoked. */
export async function withAllUnauthorisedPaths(
  facts: ClusterFacts,
  options: ExamineOptions,
): Promise<ClusterFacts> {
  const surveys = facts.up.map(({ survey }) => survey);
  const examined = new Set(surveys.flatMap(({ holdings }) => holdings.map(({ path }) => path)));
  if ((await fetchInventory(surveys, [], options)).pathCount <= examined.size) return facts;
  const { up } = await examineCluster(null, options, false);
  const others = await findUnauthorisedPaths(
    up,
    createStatusClient(options.access, { pageMs: PAGE_TIMEOUT_MS }).getFrom,
  );
  return { ...facts, unauthorisedPaths: [...new Set([...facts.unauthorisedPaths, ...others])].toSorted() };
}

async function examineServer(
  survey: SurveyedServerAccess,
  entryPoint: string | undefined,
  pages: StatusClient,
  probes: boolean,
  proxy: Proxy | null,
): Promise<ExaminedServer> {
  const isReachable = survey.answered || survey.denial === "may_not_read";
  const get = async (page: string): Promise<JsonPage | null> =>
    isReachable ? pages.getFrom(survey, page) : null;
  const diagnostics = parseDiagnostics(await get(DIAGNOSTICS_ROUTE));
  const fetchedAt = Date.now();
  const status = await get("/status/");
  const parsedStatus = status === null ? null : parseServerStatus(status);
  const isUp = survey.answered || diagnostics !== null || status !== null;
  const setup = parseServerSetup(status);
  const settings =
    diagnostics === null
      ? parseLegacySettings(await get("/configs/"))
      : Object.entries(diagnostics.directories).map(([key, each]) => [key, each.settings] as const);
  return {
    name: diagnostics?.hostname ?? survey.hostname ?? entryPoint ?? survey.silence?.name ?? survey.address,
    survey,
    isUp,
    isEntryPoint: entryPoint !== undefined,
    status: parsedStatus,
    mayReadAll: setup.hasSecurity,
    diagnostics,
    peers: diagnostics?.peers ?? parseLegacyPeers(parsedStatus, await get("/peers/")),
    settings: new Map(settings),
    release: diagnostics?.version ?? setup.version,
    mode: diagnostics?.mode ?? setup.mode,
    fingerprint: diagnostics?.fingerprint ?? setup.fingerprint,
    aheadMs: survey.aheadMs ?? (diagnostics === null ? null : diagnostics.now - fetchedAt),
    connectError:
      isUp || !probes || survey.denial !== null ? null : await tryConnection(survey.address, proxy),
  };
}

/** Reconstructs the peer list of an older release from the peers that it has seen and those that it reports as silent. */
function parseLegacyPeers(status: ServerStatus | null, page: JsonPage | null): ExaminedServer["peers"] {
  if (status === null || status.silent === null || page === null) return null;
  const silent = status.silent.map(({ addr, name }) => ({ addr, name, machine_id: null, silent_ms: null }));
  const seen = parsePeersPage(page)
    .map(([machine, { addr, name }]) => ({ addr, name, machine_id: machine, silent_ms: 0 }))
    .filter(({ addr }) => !silent.some((each) => each.addr === addr));
  return [...seen, ...silent];
}

/** Reads the three settings that the `/configs/` page of every release has. */
function parseLegacySettings(page: JsonPage | null): readonly (readonly [string, Record<string, string>])[] {
  return Object.entries(page ?? {}).map(([key, value]) => {
    const settings = ["num-levels", "append-only", "auto-clean"].flatMap((name) => {
      const field = asObject(value)[name.replace("-", "_")];
      return typeof field === "number" || typeof field === "boolean" ? [[name, String(field)] as const] : [];
    });
    return [key, Object.fromEntries(settings)];
  });
}

async function tryConnection(address: Address, proxy: Proxy | null): Promise<ExaminedServer["connectError"]> {
  try {
    (await openTcpConnection(address, proxy)).destroy();
    return null;
  } catch (error) {
    const hasCode = error instanceof Error && "code" in error;
    return { code: hasCode ? errnoOf(error) : "", message: error instanceof Error ? error.message : "" };
  }
}

/** Gives each server that did not report a host name its name in `peers.txt`, and makes all names unique. */
function withDisplayNames(examined: readonly ExaminedServer[]): readonly ExaminedServer[] {
  const listedAs = new Map(
    examined.flatMap(({ peers }) => (peers ?? []).map(({ addr, name }) => [addr, name] as const)),
  );
  const servers = examined.map((server) => ({ ...server, name: listedAs.get(server.name) ?? server.name }));
  const byName = groupBy(servers, ({ name }) => name);
  return servers.map((server) =>
    byName.get(server.name)?.length === 1
      ? server
      : { ...server, name: `${server.name} (${server.survey.address})` },
  );
}
