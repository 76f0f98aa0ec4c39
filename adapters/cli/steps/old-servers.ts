/**
 * Servers of 0.6.12 in a cluster, and what has to be kept from them. An image with a file whose path is not UTF-8 ends each of them, so
 * an upload of one is refused before any server hears of it.
 */
import { surveyed } from "../../../kernel/client/survey.ts";
import type { Address, VPath } from "../../../kernel/ids.ts";
import { escapeBytes } from "../../../kernel/index/escape.ts";
import { fileWithoutText } from "../../../kernel/index/text-names.ts";
import type { Storage } from "../../port.ts";
import { printable } from "../output/text.ts";
import { SOURCE_REASONS } from "../output/reasons.ts";
import type { ClusterOptions } from "../words/options.ts";

const LOOK_MS = 10_000;
const NAMES_MAX = 3;

/** The code of such an upload: servers of ours refuse it with the same. */
export const NOT_TEXT = "index_not_text" satisfies keyof typeof SOURCE_REASONS;

type Options = Pick<ClusterOptions, "clusters" | "port" | "deadlineMs">;

export type OldServers = {
  /** Machines that have answered, and are configured for the path or may be. */
  readonly answered: number;
  readonly old: readonly Address[];
};

export async function oldServersAt(
  path: VPath,
  { port, deadlineMs }: Omit<Options, "clusters">,
  entryPoints: readonly string[],
): Promise<OldServers> {
  const config = { path, entryPoints, deadlineMs: Math.min(LOOK_MS, deadlineMs), holdings: false };
  const state = await (await import("./drive.ts")).driveSurvey(config, port);
  const all = surveyed(state).filter(({ answered, isConfigured }) => answered && isConfigured !== false);
  const isOld = (address: Address): boolean => state.servers.get(address)?.page?.isOurs === false;
  return { answered: all.length, old: all.map(({ address }) => address).filter(isOld) };
}

/** The index of a source is only given out after all servers have shown that they can hold it. */
export function withoutOddNames(disk: Storage, paths: readonly VPath[], options: Options): Storage {
  return {
    run(request, done) {
      if (request.kind !== "seal_index") return disk.run(request, done);
      disk.run(request, (result) => {
        const index = result.ok && result.value.kind === "sealed" ? result.value.index : null;
        const file = index === null ? null : fileWithoutText(index);
        if (file === null) return done(result);
        void obstacleTo(paths, options).then((why) =>
          done(
            why === null
              ? result
              : { ok: false, code: NOT_TEXT, detail: `${escapeBytes(file)}; ${why}; nothing was sent` },
          ),
        );
      });
    },
  };
}

/** Null when all servers that answer are ours. */
async function obstacleTo(paths: readonly VPath[], options: Options): Promise<string | null> {
  for (const { entryPoints } of options.clusters)
    for (const path of new Set(paths)) {
      const { old, answered } = await oldServersAt(path, options, entryPoints);
      if (answered === 0) return `no server responded at ${entryPoints.map(printable).join(", ")}`;
      const names = old.slice(0, NAMES_MAX).join(", ");
      const more = old.length > NAMES_MAX ? ` and ${old.length - NAMES_MAX} more` : "";
      if (old.length > 0) return `0.6.12 is running on ${names}${more}`;
    }
  return null;
}
