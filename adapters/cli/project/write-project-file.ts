/**
 * Generates the text of `ciruela.yaml` for `ciruela init`: a new file, or an existing one with another target.
 *
 * Older clients reject a file with an unknown key, so `on-ambiguity` is never added to a file that does not have it.
 */
import { Document, isMap, isSeq, parseDocument } from "yaml";
import { type Project, TARGET_KEYS } from "../../client/project/project-file.ts";
import { AMBIGUITY_RULES, type Target } from "../../client/project/target.ts";

const HEADER = " Ciruela uses this file when a command names no host. See `ciruela help init`.";
const FORMAT = { lineWidth: 0, flowCollectionPadding: false } as const;

export function formatNewProject(target: Target): string {
  const document = new Document({});
  document.commentBefore = HEADER;
  return formatWithTarget(document, { ...target, "on-ambiguity": "refuse" });
}

/**
 * Adds a target to a file, and preserves its comments and line endings. If the file had a single target, that becomes
 * the default, so that a command without `--target` keeps its meaning. The new target takes the strictest `on-ambiguity`
 * of the others.
 *
 * @param project null if the file has no targets yet
 */
export function addTarget(text: string, project: Project | null, target: Target): string {
  const document: Document = parseDocument(text.replace(/\r\n?/g, "\n"), { schema: "failsafe" });
  const [only, second] = project?.targets ?? [];
  const { contents } = document;
  if (only !== undefined && second === undefined && project?.defaultTarget === null && isMap(contents))
    contents.items.unshift(document.createPair("default", only.name));
  const rule = AMBIGUITY_RULES.find((each) =>
    project?.targets.some((other) => other["on-ambiguity"] === each),
  );
  const extended = formatWithTarget(document, { ...target, "on-ambiguity": rule ?? null });
  return extended.replaceAll("\n", text.includes("\r\n") ? "\r\n" : "\n");
}

export type TargetChange = Partial<Pick<Target, "hosts" | "cluster" | "proxy">>;

/** Changes settings of existing targets, by name, and preserves the comments and line endings. */
export function changeTargets(text: string, changes: ReadonlyMap<string, TargetChange>): string {
  const document: Document = parseDocument(text.replace(/\r\n?/g, "\n"), { schema: "failsafe" });
  for (const [name, change] of changes) {
    const target = document.getIn(["targets", name]);
    // A target that is an alias changes with its anchor.
    if (!isMap(target)) continue;
    for (const [key, value] of Object.entries(change)) {
      const old: unknown = target.get(key, true);
      if (value === null) target.delete(key);
      else if (typeof value === "string") target.set(key, value);
      else if (isSeq(old)) old.items = value.map((each) => document.createNode(each));
      else target.set(key, document.createNode(value, { flow: true }));
    }
  }
  return document.toString(FORMAT).replaceAll("\n", text.includes("\r\n") ? "\r\n" : "\n");
}

function formatWithTarget(document: Document, target: Target): string {
  const settings = TARGET_KEYS.flatMap((key) => {
    const value = target[key];
    if (value === null || (Array.isArray(value) && value.length === 0)) return [];
    return [[key, typeof value === "number" && document.schema.name === "failsafe" ? `${value}` : value]];
  });
  const node = document.createNode(Object.fromEntries(settings));
  const hosts = isMap(node) ? node.get("hosts") : null;
  if (isSeq(hosts)) hosts.flow = true;
  if (!isMap(document.contents)) document.contents = document.createNode({});
  if (!isMap(document.get("targets"))) document.set("targets", document.createNode({}));
  document.setIn(["targets", target.name], node);
  return document.toString(FORMAT);
}
