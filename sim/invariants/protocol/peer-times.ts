/**
 * A server that joins gives the files that it writes the modification times of its source, if its response arrives intact and in time.
 * This covers the first tree at each path, for which a time need only be plausible by the server's clock.
 */
import { imageOf } from "../../model/facts.ts";
import { mountPointsIn, subtreeAt } from "../../runner/observation/inspect-server.ts";
import type { Subtree } from "../../world/disk/state/subtree-cache.ts";
import { cborFieldOf, hexFieldOf } from "../frame-decoder.ts";
import { type InvariantFactory, perProcess } from "../invariant.ts";
import { getOrCreate } from "../tables.ts";
import { Violation } from "../violation.ts";

type TimesRequest = {
  readonly path: string;
  readonly image: string | null;
  readonly at: number;
  /** The tree at the path when the request was sent or received, if it was the image and not a foreign directory. */
  readonly tree: Subtree | null;
};

const PROMPT_MICROSECONDS = 1_000_000;
const AHEAD_MS_MAX = 60_000;
/** An earlier time is a placeholder, such as the date 1970 of older releases. */
const TIME_MS_MIN = 100_000_000_000;

export const adoptedTimes: InvariantFactory = ({ model, world }) => {
  /** The requests that a process has sent or received, by direction, connection and ID. */
  const requests = perProcess(() => new Map<string, TimesRequest>());
  /** By path, the image for which a process has received a prompt response, and when it had asked. */
  const answered = perProcess(() => new Map<string, TimesRequest>());
  /** By path and image, the trees whose times a server has sent, each with the mount points that hid a part of it. */
  const offered = new Map<string, { tree: Subtree; mounts: readonly string[] }[]>();
  /** The content of every response as it was sent. Times are unsigned, so a server cannot detect a change in transit. */
  const sentData = new Set<string | null>();
  /** By server, the paths that have had a tree, and the inodes of those trees. */
  const earlier = new Map<string, { paths: Set<string>; inodes: Set<number> }>();

  return {
    onLog(host, { mark, path }) {
      if (mark !== "download_started") return;
      // A response belongs to its download. A later deployment of the same image requests no times.
      answered(host).delete(path);
      for (const [key, request] of requests(host))
        if (key.startsWith("true ") && request.path === path) requests(host).delete(key);
    },
    onStep(host, { sent, received }) {
      for (const frame of received?.type === "GetTimes" ? [received, ...sent] : sent) {
        if (frame.type !== "GetTimes") continue;
        const isOurs = (frame === received) === (frame.kind === "response");
        const key = `${isOurs} ${frame.conn} ${frame.id}`;
        const path = cborFieldOf(frame.body, "path");
        if (typeof path === "string")
          requests(host).set(key, {
            path,
            image: hexFieldOf(frame.body, "image"),
            at: model.env.now(),
            tree:
              imageOf(model.replica(host.name, path).tree) === hexFieldOf(frame.body, "image")
                ? subtreeAt(host, path)
                : null,
          });
        const request = requests(host).get(key);
        if (request === undefined || cborFieldOf(frame.body, "data") === null) continue;
        // A busy server may switch the path after it has read the times, and before it sends them.
        const isLive = imageOf(model.replica(host.name, request.path).tree) === request.image;
        const tree = isOurs ? null : isLive ? subtreeAt(host, request.path) : request.tree;
        if (tree !== null)
          getOrCreate(offered, `${request.path} ${request.image}`, () => []).push({
            tree,
            mounts: mountPointsIn(host, request.path),
          });
        const data = hexFieldOf(frame.body, "data");
        // A source whose tree has been replaced by a foreign one has no times of the image to send.
        if (tree !== null) sentData.add(data);
        else if (isOurs && sentData.has(data) && model.env.now() - request.at < PROMPT_MICROSECONDS)
          answered(host).set(request.path, request);
      }
    },
    onFact(fact) {
      if (fact.kind !== "tree_changed") return;
      const host = world.host(fact.host);
      const tree = host === undefined ? null : subtreeAt(host, fact.path);
      if (host === undefined || tree === null) return;
      const { paths, inodes } = getOrCreate(earlier, fact.host, () => ({
        paths: new Set<string>(),
        inodes: new Set<number>(),
      }));
      const request =
        fact.by === "server" && !paths.has(fact.path) ? answered(host).get(fact.path) : undefined;
      const isAnswered = fact.tree.kind === "image" && request?.image === fact.tree.image;
      const sources = isAnswered ? (offered.get(`${fact.path} ${request.image}`) ?? []) : [];
      const limit = model.wallRangeSince(fact.host, request?.at ?? 0)[0] + AHEAD_MS_MAX;
      for (const [name, file] of tree.entries) {
        if (file.kind !== "file" || inodes.has(file.inode)) continue;
        const times = sources.flatMap(({ tree: { entries }, mounts }) => {
          const entry = entries.get(name);
          const isHidden = mounts.some((mount) => `${name}/`.startsWith(`${mount}/`));
          return entry?.kind === "file" && !isHidden ? [Math.round(entry.modified * 1_000)] : [];
        });
        const time = Math.round(file.modified * 1_000);
        if (
          times.length > 0 &&
          !times.includes(time) &&
          times.every((each) => each >= TIME_MS_MIN && each <= limit)
        )
          throw new Violation(
            "time_not_adopted",
            `${fact.host} gave ${fact.path}/${name} the mtime ${time}, but its source has ${times.join(" or ")}`,
          );
        inodes.add(file.inode);
      }
      paths.add(fact.path);
    },
  };
};
