/**
 * Detects servers that run ciruela 0.6.12. An image with a file path that is not valid UTF-8 crashes them, so such an
 * upload is rejected before it is sent to any server.
 */
import { surveyResults } from "../../../kernel/client/survey/survey.ts";
import type { Address, VPath } from "../../../kernel/core/model/ids.ts";
import { escapeBytes } from "../../../kernel/core/index/format/escape.ts";
import { findNonUtf8File } from "../../../kernel/core/index/format/non-utf8-names.ts";
import type { Storage } from "../../runtime/ports.ts";
import { printable, truncatedList } from "../report/text-formatting.ts";
import { SOURCE_REASONS } from "../report/reason-codes.ts";
import type { UploadSettings } from "../settings.ts";

const SURVEY_TIMEOUT_MS = 10_000;
const NAMES_MAX = 3;

/**
 * The error code for an upload with a file path that is not valid UTF-8. Servers newer than 0.6.12 use the same code.
 */
export const NON_UTF8_NAME_CODE = "index_not_text" satisfies keyof typeof SOURCE_REASONS;

type LegacySurveyOptions = Pick<UploadSettings, "clusters" | "access" | "deadlineMs">;

type LegacyServerSurvey = {
  /** The number of servers that responded, excluding those known not to be configured for the path. */
  readonly answered: number;
  readonly old: readonly Address[];
};

/**
 * Decides whether to download blocks that 0.6.12 servers will request from the client even though the previous version
 * contains them. Those servers stop serving the previous version as soon as the new one is uploaded, so the blocks must be
 * downloaded first. This is unnecessary if the cluster has at least one current server.
 */
export async function areAllServersLegacy(
  { path, entryPoints }: { readonly path: VPath; readonly entryPoints: readonly string[] },
  options: Omit<LegacySurveyOptions, "clusters">,
): Promise<boolean> {
  const { answered, old } = await findLegacyServers(path, options, entryPoints);
  return answered > 0 && old.length === answered;
}

async function findLegacyServers(
  path: VPath,
  { access, deadlineMs }: Omit<LegacySurveyOptions, "clusters">,
  entryPoints: readonly string[],
): Promise<LegacyServerSurvey> {
  const config = {
    path,
    entryPoints,
    deadlineMs: Math.min(access.withTunnelTime(SURVEY_TIMEOUT_MS), deadlineMs),
    holdings: false,
  };
  const state = await (await import("../connection/client-driver.ts")).runSurveyMachine(config, access);
  const all = surveyResults(state).filter(({ answered, isConfigured }) => answered && isConfigured !== false);
  const isLegacy = (address: Address): boolean => state.servers.get(address)?.page?.isOurs === false;
  return { answered: all.length, old: all.map(({ address }) => address).filter(isLegacy) };
}

/**
 * Wraps the storage so that indexing a source with non-UTF-8 file names fails, unless a survey finds no 0.6.12 server.
 */
export function withNonUtf8NameGuard(
  disk: Storage,
  paths: readonly VPath[],
  options: LegacySurveyOptions,
): Storage {
  return {
    run(request, done) {
      if (request.kind !== "seal_index") return disk.run(request, done);
      disk.run(request, (result) => {
        const index = result.ok && result.value.kind === "sealed" ? result.value.index : null;
        const file = index === null ? null : findNonUtf8File(index);
        if (file === null) return done(result);
        void checkNonUtf8Support(paths, options).then((obstacle) => {
          const detail = `${escapeBytes(file)}; ${obstacle}; nothing was sent`;
          return done(obstacle === null ? result : { ok: false, code: NON_UTF8_NAME_CODE, detail });
        });
      });
    },
  };
}

/**
 * Returns the reason why non-UTF-8 names cannot be uploaded, or null if every cluster responds and has no 0.6.12
 * server.
 */
async function checkNonUtf8Support(
  paths: readonly VPath[],
  options: LegacySurveyOptions,
): Promise<string | null> {
  for (const { entryPoints } of options.clusters)
    for (const path of new Set(paths)) {
      const { old, answered } = await findLegacyServers(path, options, entryPoints);
      if (answered === 0) return `no server responded at ${entryPoints.map(printable).join(", ")}`;
      const more = ` and ${old.length - NAMES_MAX} more`;
      if (old.length > 0) return `0.6.12 is running on ${truncatedList(old, NAMES_MAX, more)}`;
    }
  return null;
}
