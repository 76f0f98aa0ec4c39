/** Gives every tree of a script the random names, link targets and files of one variant. */
import { byHookEvent } from "../../../kernel/core/model/hook-events.ts";
import { CONTENT_VARIANTS } from "../../world/disk/content/generated-trees.ts";
import { actionOfVerb, type Script, type VerbOf } from "../script/script.ts";

type ContentVerb = VerbOf<"upload" | "deploy" | "command">;

function mapUploads(script: Script, change: (verb: ContentVerb) => ContentVerb): Script {
  const lines = script.lines.map(({ at, verb }) => {
    const action = actionOfVerb(verb);
    if (action.kind !== "upload" && action.kind !== "deploy" && action.kind !== "command")
      return { at, verb };
    return { at, verb: verb.kind === "when" ? { ...verb, deed: change(action) } : change(action) };
  });
  return { ...script, lines };
}

/** Moves every content number of the script, including those that hooks reject, to a variant with drawn entries. */
export function withContentVariant(script: Script, variant: number): Script {
  const moved = (content: number): number => content + variant * CONTENT_VARIANTS.step;
  const { hooks } = script.cluster;
  const cluster =
    hooks === undefined
      ? script.cluster
      : {
          ...script.cluster,
          hooks: {
            ...hooks,
            ...byHookEvent((event) => hooks[event]?.map(moved) ?? null),
            ...(hooks.units && { units: { ...hooks.units, crashes: hooks.units.crashes.map(moved) } }),
          },
        };
  return mapUploads({ ...script, cluster }, (verb) => ({
    ...verb,
    content: moved(verb.content),
    ...(verb.kind === "upload" && verb.other !== undefined && { other: moved(verb.other) }),
    ...(verb.kind === "command" && verb.from !== undefined && { from: moved(verb.from) }),
    ...(verb.kind === "command" && verb.target !== undefined && { target: moved(verb.target) }),
  }));
}
