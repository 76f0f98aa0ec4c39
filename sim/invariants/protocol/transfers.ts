/** A download fetches no block that the server already has, and announces only blocks that it has stored. */
import { sum } from "../../../kernel/core/base/iterables.ts";
import { hasStored } from "../../../kernel/block-scheduling/download-state.ts";
import type { DiskRequest } from "../../../kernel/storage/disk-requests.ts";
import { imageOf, SMALL_BLOCK_BYTES } from "../../model/facts.ts";
import { runningStateOf } from "../../runner/observation/inspect-server.ts";
import { blockNumbersOf, cborFieldOf, hexFieldOf } from "../frame-decoder.ts";
import type { ConnectionFrame } from "../dispatch.ts";
import { type InvariantFactory, perProcess } from "../invariant.ts";
import { getOrCreate, locationKey } from "../tables.ts";
import { Violation } from "../violation.ts";
import { hasFixedLayout, hasIntactDisk, hasTrueMessages } from "./preconditions.ts";
import { blocksOf } from "./response-data.ts";
import { contentBytes, isSameEntry } from "../../world/disk/content/generated-trees.ts";

export const minimalTransfers: InvariantFactory = ({ model, crypto }) => {
  /** By server and path, the confirmed image that the download replaces. */
  const bases = new Map<string, string | null>();
  const subscriptionsOf = perProcess(() => new Map<string, string | null>());
  const keyOf = ({ conn, body }: ConnectionFrame): string => `${conn} ${Number(cborFieldOf(body, "number"))}`;
  /** By server, the positions in its stages that it has written since the last power cut. */
  const written = new Map<string, Set<string>>();
  const limits = new Map<string, number>();

  /** Returns the size of the distinct blocks in the files that differ from those of `base`. */
  function newBytesOf(path: string, image: string, base: string): number {
    const before = model.contentOf(path, base);
    const blockBytes = model.blockBytesOf(image);
    const reusedBytesMax = blockBytes === model.blockBytesOf(base) ? Infinity : SMALL_BLOCK_BYTES;
    const changed = [...(model.contentOf(path, image) ?? [])].filter(
      ([name, entry]) =>
        !isSameEntry(entry, before?.get(name)) ||
        (entry.kind === "file" && entry.bytes.length > reusedBytesMax),
    );
    return sum(
      new Set(blocksOf(new Map(changed), blockBytes).map((block) => crypto.shared(block))),
      ({ length }) => length,
    );
  }

  function checkWrite(host: string, request: DiskRequest): void {
    if (request.kind !== "write_block" && request.kind !== "write_blocks") return;
    const [file, offset] =
      "file" in request ? [request.file, request.offset] : [request.files[0], request.offsets[0]];
    const [positions, position] = [
      getOrCreate(written, host, () => new Set()),
      `${request.stage} ${file} at ${offset}`,
    ];
    if (positions.has(position) && hasIntactDisk(model, host) && hasFixedLayout(model, host))
      throw new Violation("fetched_again", `${host} wrote ${position} a second time`);
    positions.add(position);
  }

  return {
    onFact(fact) {
      if (fact.kind === "tree_changed" && fact.by !== "server") written.delete(fact.host);
      if (fact.kind !== "recording") return;
      const { confirmed, download, tree } = model.replica(fact.host, fact.path);
      bases.set(
        locationKey(fact.host, fact.path),
        download === null && confirmed?.image === imageOf(tree) ? imageOf(tree) : null,
      );
    },
    onLog({ name }, { mark, path, image, fields }) {
      if (mark !== "download_done") return;
      const [fetched, linked] = [Number(fields["fetched_bytes"]), Number(fields["linked_bytes"])];
      const replaced = model.replica(name, path).history.at(-2)?.tree;
      const base =
        replaced?.kind === "image" && replaced.image === bases.get(locationKey(name, path))
          ? replaced.image
          : "";
      const limit = limits.get(image + base) ?? newBytesOf(path, image, base);
      limits.set(image + base, limit);
      if (fetched <= limit && fetched + linked <= contentBytes(model.contentOf(path, image) ?? new Map()))
        return;
      if (hasIntactDisk(model, name) && hasFixedLayout(model, name))
        throw new Violation(
          "fetched_again",
          `${name} fetched ${fetched} and linked ${linked} bytes of ${path}, but ${limit} are new`,
        );
    },
    onStep(host, { received, sent, finished }) {
      if (finished?.result.ok === true && model.servers.has(host.name))
        checkWrite(host.name, finished.request);
      if (received?.type === "Follow")
        subscriptionsOf(host).set(keyOf(received), hexFieldOf(received.body, "id"));
      for (const frame of sent) {
        if (frame.type !== "Have") continue;
        const image = subscriptionsOf(host).get(keyOf(frame));
        const downloads = [...(runningStateOf(host)?.downloads.running.values() ?? [])].filter(
          ({ pending }) => pending.image === image,
        );
        const block = blockNumbersOf(frame.body).find(
          (number) => !downloads.some((each) => hasStored(each, number)),
        );
        if (
          block !== undefined &&
          downloads.length > 0 &&
          hasTrueMessages(model) &&
          hasIntactDisk(model, host.name)
        )
          throw new Violation(
            "told_too_much",
            `${host.name} announced block ${block}, which it has not stored`,
          );
      }
    },
  };
};
