/**
 * Finds the settings that a server accepts, but that are almost certainly mistakes. An edit that adds one is refused. One that the
 * servers already have only causes a warning, because their configuration must keep working.
 */
import { VERSION_DIRECTORY } from "../../../boundary/config.ts";
import type { ClusterDirectory } from "../files/applied-state.ts";
import { type Formats, renderFiles } from "../files/formats.ts";
import { byCodeUnit, effectiveLinesOf, type Files, isHook, SERVER_FILE } from "../files/managed-files.ts";
import { CONFIG_DIRECTORY, type Server } from "../hosts/host.ts";

export type Hazards = { readonly added: readonly string[]; readonly existing: readonly string[] };

export const isWithin = (path: string, parent: string): boolean =>
  parent === "/" || `${path}/`.startsWith(`${parent}/`);

export function findHazards(
  { source, servers }: ClusterDirectory,
  members: readonly Server[],
  formats: Formats,
): Hazards {
  const present = new Set(members.flatMap(({ state }) => describeHazards(state.files, formats)));
  const addresses = new Set([...members, ...servers].map(({ address }) => address));
  const all = [
    ...new Set(
      [...addresses].flatMap((address) => describeHazards(renderFiles(source, address, formats), formats)),
    ),
  ];
  return {
    added: all.filter((each) => !present.has(each)),
    existing: all.filter((each) => present.has(each)),
  };
}

function describeHazards(files: Files, formats: Formats): readonly string[] {
  const { baseDirectories, hooks } = formats.layoutOf(files);
  const bases = baseDirectories.toSorted((a, b) => byCodeUnit(a.name, b.name));
  const overlaps = bases.flatMap(({ name, roots: [root] }, at) =>
    bases
      .slice(at + 1)
      .filter(({ roots: [other] }) => isWithin(root, other) || isWithin(other, root))
      .map(
        (other) =>
          `the directories of configs/${name}.yaml and configs/${other.name}.yaml overlap, so a deployment to one would replace the files of the other: give each its own \`directory\``,
      ),
  );
  const isDeployed = (path: string): boolean =>
    path.startsWith("{}") || bases.some(({ roots }) => roots.some((root) => isWithin(path, root)));
  const programs = hooks.flatMap(({ command: [program = "", ...words], directory = VERSION_DIRECTORY }) => {
    // An interpreter gets its script as an argument.
    const scripts = words.filter(
      (word) => isHook(word.replace(/^\.\//, "")) && files.has(word.replace(/^\.\//, "")),
    );
    return [program, ...scripts].filter(
      (path) => path.includes("/") && isDeployed(/^(?:\/|\{\})/.test(path) ? path : `${directory}/${path}`),
    );
  });
  return [
    ...overlaps,
    ...programs.map(
      (path) =>
        `${SERVER_FILE} runs ${path} from the deployed files or a relative path, so it would fail, or let every deploy key read the cluster key: put the program in hooks/, and name it as ${CONFIG_DIRECTORY}/hooks/NAME`,
    ),
  ];
}

/** Returns the new key files that no setting names, and that therefore grant nothing. */
export function findUnusedKeyFiles({ source, baseline }: ClusterDirectory): readonly string[] {
  const words = new Set(
    [...source].flatMap(([name, text]) =>
      name.endsWith(".yaml") ? effectiveLinesOf(text).split(/[\s,[\]{}"']+/) : [],
    ),
  );
  return [...source.keys()].filter((file) => {
    const name = /^keys\/(\S+)\.key$/.exec(file)?.[1];
    return name !== undefined && baseline.hashes[file] === undefined && !words.has(name);
  });
}
