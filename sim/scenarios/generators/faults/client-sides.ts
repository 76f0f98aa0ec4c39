/** Puts clients on a side of a partition. A client in neither group reaches every server, and so bridges the two sides. */
import { actionOfVerb, type Line, type VerbOf } from "../../script/script.ts";
import type { Random } from "../generator-context.ts";

/** Adds a `split` of the clients to each `split` of the servers. A client is usually on the side of the first server that it names. */
export function withClientSides(lines: readonly Line[], { oneIn }: Random): readonly Line[] {
  const entryServers = new Map(
    lines.flatMap(({ verb }) => {
      const action = actionOfVerb(verb);
      return "client" in action ? [[action.client, ("to" in action ? action.to : action.from)[0] ?? ""]] : [];
    }),
  );
  return lines.flatMap((line) => {
    const { at, verb } = line;
    const split = actionOfVerb(verb);
    if (split.kind !== "split") return line;
    const first = [...entryServers].flatMap(([client, server]) =>
      split.from.includes(server) === oneIn(5) ? [] : client,
    );
    const second = [...entryServers.keys()].filter((client) => !first.includes(client));
    const cuts: readonly VerbOf<"split">[] = [
      { ...split, from: first },
      { ...split, from: second, to: split.from },
    ];
    return [
      line,
      ...cuts
        .filter(({ from }) => from.length > 0)
        .map((cut) => ({ at, verb: verb.kind === "when" ? { ...verb, deed: cut } : cut })),
    ];
  });
}
