/**
 * Durable: a server confirms only a version that it has, and a power cut loses neither that version nor the record of an
 * accepted upload. A client counts only servers that have had its version.
 */
import type { UploaderReport } from "../../../kernel/boundary/upload-events.ts";
import { type Fact, imageOf, isOlder, newestOf } from "../../model/facts.ts";
import { serves } from "../../model/configuration.ts";
import type { ClientSpec } from "../../runner/protocols/protocol-interface.ts";
import type { CheckedRun, Invariant } from "../invariant.ts";
import { Violation } from "../violation.ts";

export function durable({ model }: CheckedRun): Invariant {
  function checkPowerCut({ host, path, tree, version }: Fact<"tree_changed">): void {
    const { confirmed, admitted } = model.replica(host, path);
    // A commit that failed after its switch leaves a newer tree, whose record the next upload overwrites.
    const served = version ?? newestOf(...admitted.filter(({ image }) => image === imageOf(tree)));
    if (isOlder(served, confirmed) && imageOf(tree) !== confirmed?.image)
      throw new Violation(
        "acked_lost",
        `${host} confirmed ${model.describe(path, confirmed)} at ${path}, but has ${model.describe(path, imageOf(tree))}`,
      );
  }

  function checkRecord(host: string, path: string): void {
    const [{ accepted }, { committed, pending }] = [model.replica(host, path), model.env.records(host, path)];
    if (isOlder(newestOf(committed, pending), accepted))
      throw new Violation(
        "promise_lost",
        `${host} accepted ${model.describe(path, accepted)} at ${path}, but has no record of it`,
      );
  }

  /** A server believes its database until it has noticed that a fault has taken the files away. */
  function hasHad(host: string, path: string, image: string): boolean {
    if (model.replica(host, path).hasServed(image) || model.isImpaired(host, "byzantine")) return true;
    return (
      model.isImpaired(host, "disk_replaced") &&
      model.replica(host, path).admitted.some((each) => each.image === image)
    );
  }

  /** Returns the servers that a client cannot overlook, because every peer file has always listed them. */
  function permanentMembers(path: string): readonly string[] {
    const configs = [...model.servers.keys()].flatMap((host) => model.configsSince(host, 0));
    if (configs.some(({ isOld }) => isOld === true)) return []; // 0.6.12 does not report its peer file.
    const lists = configs.map(({ name, peers }) => new Set([name, ...peers.map((peer) => peer.name)]));
    return [...model.servers].flatMap(([host, { machine }]) => {
      const isUnique = configs.every((each) => (each.name === host) === (each.machine === machine));
      const isServing = model.configsSince(host, 0).every((config) => serves(config, path));
      return isUnique && isServing && lists.every((list) => list.has(host)) ? [host] : [];
    });
  }

  function checkSuccess(
    { name, upload: { confirm = 1 } }: ClientSpec,
    { path, image, servers }: Extract<UploaderReport, { type: "finished" }>,
  ): void {
    const [signature = null] = model.signaturesOf(path, image);
    const holders = new Set(
      [...model.servers.keys()].filter(
        (host) => hasHad(host, path, image) || isOlder(signature, model.replica(host, path).floor),
      ),
    );
    const wrong = servers.find((host) => model.servers.has(host) && !holders.has(host));
    if (wrong !== undefined)
      throw new Violation(
        "false_success",
        `the upload of ${name} was confirmed for ${wrong}, which has never had it at ${path}`,
        wrong,
      );
    const members = typeof confirm === "number" ? 0 : permanentMembers(path).length;
    const required =
      confirm === "all" ? members : confirm === "majority" ? Math.floor(members / 2) + 1 : confirm;
    if (holders.size < required)
      throw new Violation(
        "false_success",
        `${name} succeeded, but only ${holders.size} of ${required} servers have had its upload`,
      );
  }

  return {
    onFact(fact) {
      if (fact.kind === "tree_changed" && fact.by === "power_cut") checkPowerCut(fact);
      if (fact.kind === "started")
        for (const path of model.host(fact.host).replicas.keys()) checkRecord(fact.host, path);
      if (fact.kind !== "receipt_sent" && fact.kind !== "committed") return;
      const { host, path } = fact;
      const image = fact.kind === "committed" ? fact.version.image : fact.image;
      const { tree, isDamageKnown } = model.replica(host, path);
      const isKnownLost = fact.kind === "receipt_sent" && isDamageKnown && tree.kind !== "image";
      if (isKnownLost || !hasHad(host, path, image))
        throw new Violation(
          "false_success",
          `${host} confirmed ${model.describe(path, image)}, but has ${model.describe(path, imageOf(tree))} at ${path}`,
        );
    },
    findPending(healthy) {
      for (const { name } of healthy)
        for (const [path, { accepted, download }] of model.host(name).replicas)
          if (
            download === null &&
            isOlder(model.env.records(name, path).committed, accepted) &&
            serves(model.config(name), path)
          )
            return [
              "promise_lost",
              `${name} accepted ${model.describe(path, accepted)} at ${path}, but neither has it nor is downloading it`,
            ];
      return null;
    },
    onReport(client, report) {
      if (report.type === "finished" && report.ok) checkSuccess(client, report);
    },
  };
}
