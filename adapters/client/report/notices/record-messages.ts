/** Messages about records: annotations as text and as JSON, and the command that approves a change. */
import { annotationsToJson } from "../../../../kernel/boundary/status/record-pages.ts";
import type { SurveyedServer } from "../../../../kernel/client/survey/survey.ts";
import type { VPath } from "../../../../kernel/core/model/ids.ts";
import { type Annotations, COMMIT_TIME_KEY } from "../../../../kernel/core/model/record.ts";
import { DEFAULT_PORT } from "../../input/hosts.ts";
import type { ReadSettings } from "../../settings.ts";
import type { NestedJsonFields } from "../json-schema.ts";
import { printable, quoted, shellQuote } from "../text-formatting.ts";

/** Returns the field `record` of a JSON object. It is absent if there are no annotations. */
export function recordJsonOf(annotations: Annotations | null | undefined): {
  readonly record?: NestedJsonFields<"record">;
} {
  return Object.keys(annotations ?? {}).length === 0 ? {} : { record: annotationsToJson(annotations ?? {}) };
}

/** Formats all annotations for one line of plain output, such as `commit=3f9c dirty=false message="Fix the menu"`. */
export function formatAnnotations(annotations: Annotations | null | undefined): string {
  const { meta, ...named } = annotationsToJson(annotations ?? {});
  return [...Object.entries(meta), ...Object.entries(named)]
    .flatMap(([key, value]) => (value === null || key === COMMIT_TIME_KEY ? [] : formatPair(key, value)))
    .join(" ");
}

/** Returns how a path without a live version was removed, such as `was deleted at TIME`, or null if no server reports that. */
export function describeRemoval(servers: readonly Pick<SurveyedServer, "rules">[]): string | null {
  const latest = (name: "deletedAt" | "expiredAt"): number =>
    Math.max(0, ...servers.map(({ rules }) => rules?.[name] ?? 0));
  const [deletedAt, expiredAt] = [latest("deletedAt"), latest("expiredAt")];
  if (expiredAt > deletedAt) return `expired at ${formatUtcTime(expiredAt)}`;
  return deletedAt === 0 ? null : `was deleted at ${formatUtcTime(deletedAt)}`;
}

/** Formats a time such as `2026-12-21 18:00:00 UTC`. */
export function formatUtcTime(ms: number): string {
  return `${new Date(ms).toISOString().slice(0, 19).replace("T", " ")} UTC`;
}

export function formatPair(key: string, value: string): string {
  return `${key}=${/^[\w.:/@+-]+$/.test(value) ? printable(value) : quoted(value)}`;
}

export type ClusterSelection = Pick<ReadSettings, "project" | "entryPoints" | "access">;

/** Formats a command for the user to run on a path, with the options that select the same cluster. */
export function formatPathCommand(
  { project, entryPoints, access }: ClusterSelection,
  name: string,
  path: VPath,
  options: readonly string[] = [],
): string {
  const words = [
    ...(access.port === DEFAULT_PORT ? [] : ["--port", String(access.port)]),
    ...name.split(" "),
    ...(project === undefined ? [] : ["--target", project.name]),
    "-d",
    path,
    ...options,
    ...(project === undefined ? entryPoints : []),
  ];
  return `ciruela ${words.map(shellQuote).join(" ")}`;
}

/** @param images empty for the approval of a deletion */
export function formatApproveCommand(
  settings: ClusterSelection & { readonly record?: Annotations | undefined },
  path: VPath,
  images: readonly string[],
  sourceOptions: readonly string[] = [],
): string {
  const environment = settings.record?.environment;
  return formatPathCommand(settings, "approve", path, [
    ...(images.length === 0 ? ["--delete"] : images.flatMap((image) => ["--version", image])),
    ...(environment === undefined || environment === settings.project?.environment
      ? []
      : ["--environment", environment]),
    ...sourceOptions,
  ]);
}

export function describeApproval(command: string): readonly string[] {
  return [
    "Ask the holder of another deploy key to run this command, and then repeat yours:",
    `    ${command}`,
  ];
}
