/** Observes the present state of a host from outside: its disk, its status pages and its process. */
import { byteStringOfText, utf8Decode } from "../../../kernel/core/base/text.ts";
import type { Metric } from "../../../kernel/server/monitoring/status/status.ts";
import { buildOf } from "../../model/commands/path-model.ts";
import type { STATE_SUBJECTS } from "../../scenarios/script/expectation-grammar.ts";
import { actionsOf, type Script } from "../../scenarios/script/script.ts";
import {
  type ContentEntry,
  contentOf,
  fileOf,
  isSameEntry,
} from "../../world/disk/content/generated-trees.ts";
import type { TreeEntry } from "../../world/disk/disk.ts";
import type { Host } from "../../world/hosts/host-types.ts";
import type { SimSystemd } from "../../world/hosts/systemd.ts";
import { DB_ROOT, IMAGES_ROOT, SITE_KEY } from "../../world/network/addresses.ts";
import type { NodeSpec } from "../protocols/protocol-interface.ts";
import { contentOfFiles } from "../sequences/simulated-command.ts";
import { type Observation, observationOf } from "./observation.ts";

export type ObservedServers = {
  readonly script: Script;
  readonly nodes: ReadonlyMap<string, NodeSpec>;
  readonly systemd: ReadonlyMap<string, SimSystemd>;
};

/** Returns null if the host cannot be observed, so that `expect no` does not pass on a server that is down. */
export type StateObserver = (
  host: Host,
  name: string,
  servers: ObservedServers,
) => readonly Observation[] | null;

export const STATE_OBSERVERS: Readonly<Record<keyof typeof STATE_SUBJECTS, StateObserver>> = {
  tree(host, path, { script, nodes }) {
    const [, key, ...names] = path.split("/");
    const spec = nodes.get(host.name);
    // A base directory that a reload has moved keeps its root on the simulated disk.
    const root =
      spec && key === SITE_KEY ? IMAGES_ROOT : spec?.beside?.find((each) => each.key === key)?.root;
    if (root === undefined || /[*|]/.test(path)) return null;
    const tree = host.disk.subtree(root, byteStringOfText(names.join("/")));
    return tree === null ? [] : [observationOf(path, { content: identifyContent(script, tree.entries) })];
  },
  file: ({ disk }) =>
    [IMAGES_ROOT, DB_ROOT].flatMap((root) =>
      Array.from(disk.tree(root), ([path, entry]) => {
        const stat = entry.kind === "file" && {
          size: entry.content.size,
          links: entry.links,
          modified: entry.modified,
        };
        return observationOf(`${root}/${path}`, { kind: entry.kind, ...stat });
      }),
    ),
  problem(host) {
    const status = readPage(host, "/status/") as { readonly problems: readonly { about: string }[] } | null;
    return status?.problems.map((problem) => observationOf(problem.about, problem)) ?? null;
  },
  page(host, path) {
    if (readPage(host, "/") === null) return null;
    const page = readPage(host, path);
    return page === null ? [] : [observationOf(path, page)];
  },
  metric: (host) =>
    (readPage(host, "/metrics") as readonly Metric[] | null)?.flatMap(({ name, samples }) =>
      samples.map(({ labels, value }) => observationOf(name, { ...labels, value })),
    ) ?? null,
  unit: (host, _, { systemd }) =>
    systemd
      .get(host.name)
      ?.states()
      .map(([name, state]) => observationOf(name, { state })) ?? null,
  process: (host) => [observationOf(host.state(), {})],
};

function readPage(host: Host, path: string): unknown {
  const body = host.station.handler.page(path);
  return body === null ? null : JSON.parse(utf8Decode(body) ?? "null");
}

/** Returns the content number of the script's upload or `sync` that equals the tree byte for byte. */
function identifyContent(script: Script, entries: ReadonlyMap<string, TreeEntry>): string {
  const asContent = (entry: TreeEntry): ContentEntry =>
    entry.kind === "file" ? fileOf(entry.bytes, (entry.mode & 0o100) !== 0) : entry;
  for (const verb of actionsOf(script)) {
    if (verb.kind !== "upload" && (verb.kind !== "command" || verb.action !== "sync")) continue;
    const content =
      verb.kind === "upload"
        ? contentOf(verb.content, verb.files, verb.bytes)
        : contentOfFiles(buildOf(verb.content));
    if (
      content.size === entries.size &&
      [...entries].every(([path, entry]) => isSameEntry(content.get(path), asContent(entry)))
    )
      return `#${verb.content}`;
  }
  return "other";
}
