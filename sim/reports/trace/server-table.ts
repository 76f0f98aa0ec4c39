/** Compares what each server has, has recorded and believes at one path, when a run has failed to converge. */
import { nameOf, type VPath } from "../../../kernel/core/model/ids.ts";
import type { CheckedRun } from "../../invariants/invariant.ts";
import { baseOf } from "../../model/configuration.ts";
import { runningStateOf } from "../../runner/observation/inspect-server.ts";
import { describeTree } from "./describe-fact.ts";

const TITLES = ["server", "tree", "state file", "catalog", "download", "problems"];

export function formatServerTable({ model, world }: CheckedRun, path: string): readonly string[] {
  const servers = world.hosts().filter(({ name }) => model.servers.has(name));
  const rows = servers.map((host) => {
    const { name } = host;
    const state = runningStateOf(host);
    const { tree, download } = model.replica(name, path);
    const disk = [
      name,
      describeTree(model, path, tree),
      model.describe(path, model.env.records(name, path).committed),
    ];
    if (state === null) return [...disk, host.state() === "down" ? "(down)" : "(starting or stopping)"];
    const entry = state.catalog.bases.get(baseOf(path) as VPath)?.entries.get(nameOf(path as VPath));
    const problems = [...state.problems.list.keys()].join("; ");
    return [
      ...disk,
      model.describe(path, entry?.committed ?? null),
      model.describe(path, download),
      problems || "none",
    ];
  });
  const table = [TITLES, ...rows];
  const widths = TITLES.map((_, at) => Math.max(...table.map((row) => row[at]?.length ?? 0)));
  const lines = table.map((row) =>
    row
      .map((cell, at) => cell.padEnd(widths[at] ?? 0))
      .join("  ")
      .trimEnd(),
  );
  return ["", `The servers at the end, for ${path}:`, ...lines];
}
