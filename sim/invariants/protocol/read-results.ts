/** A read or a survey returns only what servers had, and nothing older than they had confirmed when it began. */
import { all } from "../../../kernel/core/base/iterables.ts";
import type { Event } from "../../../kernel/boundary/event.ts";
import type { OpenedIndex, ReaderState, ReadResult } from "../../../kernel/client/read/reader.ts";
import type { SurveyedServer } from "../../../kernel/client/survey/survey.ts";
import { byteStringOfText, equalBytes } from "../../../kernel/core/base/text.ts";
import { locateBlock, pathOf } from "../../../kernel/core/index/accessors.ts";
import { isOlder } from "../../model/facts.ts";
import { COPY_DIRECTORY } from "../../runner/clients/reader-process.ts";
import { subtreeAt } from "../../runner/observation/inspect-server.ts";
import { describeTreeDifference } from "../../runner/observation/tree-difference.ts";
import type { ReaderNotification, ReaderSpec } from "../../runner/protocols/protocol-interface.ts";
import type { Content } from "../../world/disk/content/generated-trees.ts";
import type { Host } from "../../world/hosts/host-types.ts";
import type { CheckedRun } from "../invariant.ts";
import { hasIntactDisk } from "./preconditions.ts";
import { Violation, type ViolationCode } from "../violation.ts";

export type ReadChecker = {
  readonly onNotification: (notification: ReaderNotification) => void;
  readonly onEvent: (event: Event) => void;
  readonly onExit: () => void;
};

/** No timeout of a reader is shorter than this. */
const TIMEOUT_MIN_MICROS = 500_000;
const LOOKUP_ERRORS: readonly string[] = ["no_such_file", "is_a_directory", "not_a_directory", "is_a_link"];

export function createReadChecker(
  { model, world }: Pick<CheckedRun, "model" | "world">,
  client: Host,
  spec: ReaderSpec,
): ReadChecker {
  const { path, wanted, key, isSigned } = spec.read;
  const since = model.env.now();
  const before = new Map(
    Array.from(model.servers.keys(), (host) => {
      const { confirmed, floor } = model.replica(host, path);
      return [host, { confirmed, floor }];
    }),
  );
  const wantedBlocks = new Set<number>();
  let opened: OpenedIndex | null = null;
  /** Whether a connection or request has failed, and for how long the client has waited for responses or was paused. */
  const inputs = { hasFailure: false, waitedMicros: 0, lastAt: since };

  function fail(code: ViolationCode, detail: string): never {
    throw new Violation(code, `${client.name}, reading ${path}, ${detail}`);
  }
  const hasTrueResponses = (): boolean =>
    !model.excuse("compromised_server", model.isAnyImpaired("byzantine")) &&
    !model.excuse("altered_message", model.isImpairedSince(client.name, since, "corrupt_message"));

  /** Returns the image that a healthy server has had, with no other in sight, ever since the read began. */
  function steadyImageOf(host: string): string | null {
    const { confirmed, admitted, history } = model.replica(host, path);
    const { recovery, configs } = model.host(host);
    if (!hasIntactDisk(model, host) || configs.length > 1 || (recovery?.at ?? since) >= since) return null;
    if (confirmed === null || confirmed !== before.get(host)?.confirmed) return null;
    const hasChanged =
      history.some(({ at }) => at >= since) || admitted.some((each) => isOlder(confirmed, each));
    return hasChanged ? null : confirmed.image;
  }

  /** A read fails only after an error or a timeout, or because a server does not have the version. */
  function checkCause(failure: string): void {
    if (inputs.hasFailure || inputs.waitedMicros >= Math.min(TIMEOUT_MIN_MICROS, spec.read.deadline / 2))
      return;
    const images = new Set(
      spec.read.from.map((host) => (model.servers.get(host)?.clean === null ? steadyImageOf(host) : null)),
    );
    if (!images.has(null) && key === undefined && hasTrueResponses() && hasIntactDisk(model, client.name))
      fail("reading_failed", `reports ${failure} without a cause`);
  }

  function checkVersion({
    index: { image },
    provenance,
  }: Pick<OpenedIndex, "index" | "provenance">): Host | undefined {
    const signatures = model.signaturesOf(path, image);
    if (isSigned && signatures.length === 0) fail("wrong_reading", "accepted an unsigned image");
    const host = provenance.address && world.network.endpointAt(provenance.address)?.name;
    if (!host) return undefined;
    if (
      key === "stranger" &&
      model.host(host).configs.every(({ config }) => config.security?.mode === "closed") &&
      hasTrueResponses()
    )
      fail("read_by_stranger", `was served by ${host}, which does not know its key`);
    const floor = before.get(host)?.floor ?? null;
    if (model.replica(host, path).hasServed(image) && !signatures.every((each) => isOlder(each, floor)))
      return world.host(host);
    if (hasTrueResponses() && !model.excuse("replaced_disk", model.isImpaired(host, "disk_replaced")))
      fail("wrong_reading", `got ${model.describe(path, image)}, which ${host} did not have`);
    return undefined;
  }

  function checkMtimes({ index, times }: OpenedIndex, server: Host | undefined): void {
    if (server === undefined || steadyImageOf(server.name) === null) return;
    const entries = subtreeAt(server, path)?.entries;
    for (const [entry, time] of times?.entries() ?? []) {
      const file = entries?.get(pathOf(index, entry).slice(1));
      if (file?.kind === "file" && time !== Math.round(file.modified * 1_000) && hasTrueResponses())
        fail("wrong_reading", `got the wrong mtime for ${pathOf(index, entry)}`);
    }
  }

  function checkResult(result: ReadResult): void {
    for (const entry of client.disk.tree(spec.target).keys())
      if (
        // A failing disk may keep the client from deleting its temporary directory.
        entry.split("/")[0] === COPY_DIRECTORY ? !result.ok : !model.isImpaired(client.name, "disk_error")
      )
        fail("part_left", `left ${entry} behind`);
    const name = typeof wanted === "object" ? byteStringOfText(wanted.file) : null;
    if (!result.ok) {
      if (!LOOKUP_ERRORS.includes(result.code)) return checkCause(result.code);
      if (model.signatures.get(path)?.some(({ content }) => lookUp(content, name ?? "") === result.code))
        return;
      if (!hasTrueResponses()) return;
      fail("wrong_reading", `reported ${result.code}, which is true of no version`);
    }
    checkVersion(result);
    const content = model.contentOf(path, result.index.image);
    if (content === null) return;
    if (wanted === "tree") {
      const copy = client.disk.subtree(spec.target, COPY_DIRECTORY);
      const difference = copy === null ? "it is missing" : describeTreeDifference(copy, content, () => false);
      if (difference !== null) fail("wrong_reading", `made a wrong copy: ${difference}`);
    }
    if (name === null) return;
    const [{ file }, real] = [result, content.get(name)];
    if (real?.kind !== "file" || file?.executable !== real.executable || !equalBytes(file.bytes, real.bytes))
      fail("wrong_reading", `got the wrong content or mode for ${name}`);
  }

  function checkBlock({ block, given }: Extract<ReaderNotification, { kind: "given" }>): void {
    if (!wantedBlocks.delete(block)) fail("wrong_reading", `got a second result for block ${block}`);
    if (!given.ok && given.code !== "stopped") checkCause(given.code);
    if (!given.ok || opened === null) return;
    const { entry, offset, length } = locateBlock(opened.index, block);
    const file = model.contentOf(path, opened.index.image)?.get(pathOf(opened.index, entry).slice(1));
    if (file?.kind === "file" && !equalBytes(file.bytes.subarray(offset, offset + length), given.value))
      fail("wrong_reading", `got the wrong content for block ${block}`);
  }

  function checkSurvey(machines: readonly SurveyedServer[]): void {
    if (machines.length === 0 || machines.some(({ answered }) => !answered)) checkCause("a silent server");
    const seen = new Set<string>();
    for (const { address, machine, answered, holdings, versions } of machines) {
      const host = world.network.endpointAt(address)?.name ?? "";
      const image = answered ? steadyImageOf(host) : null;
      if (image === null) continue;
      // A 0.6.12 server reports no machine ID, so one with two addresses may appear twice.
      if (machine !== null && seen.has(host)) fail("wrong_survey", `reports ${host} twice`);
      if (machine !== null) seen.add(host);
      const complete = holdings.find((each) => each.path === path && each.state === "complete");
      const current = versions === null ? complete : versions.find(({ isPresent }) => isPresent);
      if (complete?.image !== image || current?.image !== image)
        fail("wrong_survey", `does not report that ${host} has ${model.describe(path, image)}`);
    }
  }

  return {
    onNotification(notification) {
      if (notification.kind === "reading") checkResult(notification.reading);
      else if (notification.kind === "survey") checkSurvey(notification.machines);
      else if (notification.kind === "wanted") wantedBlocks.add(notification.block);
      else if (notification.kind === "given") checkBlock(notification);
      else checkMtimes((opened = notification.opened), checkVersion(opened));
    },
    onEvent(event) {
      const { links, waiting } = client.inspect() as Partial<ReaderState>;
      const isIdle =
        waiting?.size === 0 &&
        all(links?.conns.values() ?? [], ({ open, calls }) => open && calls.size === 0);
      const gap = model.env.now() - inputs.lastAt;
      inputs.lastAt += gap;
      if (!isIdle || gap > 2 * TIMEOUT_MIN_MICROS) inputs.waitedMicros += gap;
      inputs.hasFailure ||=
        (event.kind === "conn_closed" && event.why !== "asked") ||
        (event.kind === "http_got" && event.body === null) ||
        (event.kind === "resolved" && event.addresses.length === 0);
    },
    onExit() {
      for (const block of wantedBlocks) fail("reading_hangs", `never got a result for block ${block}`);
    },
  };
}

/** Returns the error for reading a file of an image, or null if it can be read. */
function lookUp(content: Content, name: string): string | null {
  const kind = content.get(name)?.kind;
  if (kind !== undefined) return kind === "file" ? null : `is_a_${kind}`;
  const isInFile = [...content].some(
    ([each, entry]) => entry.kind !== "directory" && name.startsWith(`${each}/`),
  );
  return isInFile ? "not_a_directory" : "no_such_file";
}
