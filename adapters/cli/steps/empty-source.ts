/**
 * Guards against deploying an empty source directory, which often results from a failed build.
 *
 * An empty source may replace an image that has files only with `--allow-empty` or after confirmation on the terminal.
 * The first upload to a path needs neither.
 */
import { fileCount } from "../../../kernel/index/view.ts";
import { type ClusterJob, type UploadJob, SOURCE_EMPTY } from "../../../kernel/client/uploader.ts";
import type { ClusterOptions } from "../words/options.ts";
import { agrees, isTerminal } from "./editor.ts";
import { fromOf, read, readingSentence } from "./read.ts";
import { NO_TRUST } from "./trust.ts";
import { nameOf } from "../output/sentences.ts";
import { quoted } from "../output/text.ts";
import type { Voice } from "../output/voice.ts";
import { counted } from "../../plural.ts";

const READ_MS = 30_000;

/**
 * Describes the files that an empty upload would delete. `isKnown` is false if the servers were unreachable or timed
 * out.
 */
type Loss = { readonly description: string; readonly isKnown: boolean };

/**
 * Reports and returns the first deletion that the user has not confirmed. Returns null if all uploads of this source
 * may proceed.
 */
export async function refusedLoss(
  source: string,
  jobs: readonly UploadJob[],
  options: ClusterOptions,
  voice: Voice,
): Promise<Loss | null> {
  for (const job of jobs.filter((each) => each.source === source && each.mode === "replace"))
    for (const cluster of options.clusters) {
      const loss = await lossAt(job, cluster, options);
      if (loss === null || (await isWanted(source, loss, options))) continue;
      const message = `${quoted(source)} has no files, but ${loss.description}: nothing was uploaded; to upload it anyway, add --allow-empty`;
      voice.error(SOURCE_EMPTY, message, { source, cluster: cluster.name, path: job.path });
      return loss;
    }
  return null;
}

/** Describes the files that an empty upload would delete in one cluster. Returns null if the destination has none. */
async function lossAt(
  { path }: UploadJob,
  cluster: ClusterJob,
  options: ClusterOptions,
): Promise<Loss | null> {
  const there = await read(path, { kind: "index" }, fromOf(options, READ_MS, cluster), NO_TRUST);
  const about = nameOf({ cluster: cluster.name, path });
  if (there.ok) {
    const files = fileCount(there.index);
    return files === 0 ? null : { description: `${about} has ${counted(files, "file")}`, isKnown: true };
  }
  if (there.code === "nothing_there") return null;
  const isKnown = there.code !== "unreachable" && there.code !== "deadline";
  return {
    description: `the client could not read the version that it would replace: ${readingSentence(about, there)}`,
    isKnown,
  };
}

async function isWanted(source: string, { description: what }: Loss, { json }: ClusterOptions): Promise<boolean> {
  return !json && isTerminal() && agrees(`${quoted(source)} has no files, but ${what}. Upload it anyway?`);
}
