/**
 * Checks the results of client reads and surveys. A read must return data from one uploaded image that some server held
 * during the read.
 */
import type { ReadResult, ReadErrorCode } from "../../../../kernel/client/read/reader.ts";
import type { Address } from "../../../../kernel/core/model/ids.ts";
import type { SurveyedServer } from "../../../../kernel/client/survey/survey.ts";
import { byteStringOfText, equalBytes } from "../../../../kernel/core/base/text.ts";
import { entryOf } from "../../../../kernel/core/index/accessors.ts";
import type { Content } from "../../../world/disk/content/generated-trees.ts";
import type { Subtree } from "../../../world/disk/state/subtree-cache.ts";
import type { ReadVerb } from "../../../scenarios/script/script.ts";
import { SECOND } from "../../../world/hosts/timeline.ts";
import { type UploadLedger, formatUploadIds, type LedgerUpload, baseOf } from "../upload-ledger.ts";
import {
  describeTreeDifference,
  type CheckedServer,
  type PublishedTreeChecker,
} from "../storage/published-trees.ts";
import { Violation } from "../../violation.ts";
import { locationKey } from "../../tables.ts";
import type { Checker } from "../checker.ts";

export type ReadResultChecker = Checker<"onTreeChange"> & {
  /**
   * Returns true if the server has an intact image at the path, and has had an image there since shortly before
   * `since`.
   */
  isIntact(server: CheckedServer, path: string, since: number): boolean;
  /**
   * Like `isIntact`, but `isWanted` must also return true for the content of every upload that the server's tree
   * matches.
   */
  has(server: CheckedServer, path: string, since: number, isWanted: (content: Content) => boolean): boolean;
  /**
   * Checks that a client that queried the server first signed later than the current version. `counts` selects the
   * timestamps that it must respect.
   */
  signed(
    client: string,
    server: CheckedServer,
    path: string,
    timestamp: number,
    time: number,
    counts: (time: number) => boolean,
  ): void;
  /** Returns the virtual paths of the base directories in which a server has images. */
  basesOf(host: string): readonly string[];
  /** Checks the result of a read that succeeded, or that failed because the image has no such file. */
  read(read: ObservedRead, result: ReadOutcome): void;
  /** Checks the result of a client's survey of which servers have an image. */
  surveyed(survey: ObservedSurvey, machines: readonly SurveyedServer[]): void;
};

type SuccessfulRead = Pick<Extract<ReadResult, { ok: true }>, "ok" | "index" | "file">;
export type ReadOutcome = SuccessfulRead | Extract<ReadResult, { ok: false }>;

export type ObservedRead = {
  readonly client: string;
  readonly verb: ReadVerb;
  /** Start time of the read. */
  readonly since: number;
  /** For a read of the whole image, the copy on the client's disk. */
  readonly copy: Subtree | null;
  /** True if a Byzantine server may have sent an older version, so the read may return any validly signed one. */
  readonly hasByzantineSource: boolean;
};

export type ObservedSurvey = Pick<ObservedRead, "client" | "verb" | "since"> & {
  /** Servers that had an image at the surveyed path during the whole survey, and that no fault hit in that time. */
  readonly steady: ReadonlySet<string>;
  /**
   * Healthy servers that the client cannot reach directly, but only through a relay that is one of the `steady`
   * servers.
   */
  readonly behindRelay: readonly string[];
  readonly hostOf: (address: Address) => string | null;
};

/** Read errors that follow from the image's content, so trying another server cannot help. */
export const IMAGE_CONTENT_ERRORS: readonly ReadErrorCode[] = [
  "no_such_file",
  "is_a_directory",
  "not_a_directory",
  "is_a_link",
];
/**
 * A server may keep serving a replaced version for this long, because it learns of the change from its disk with a
 * delay.
 */
const STALE_READ_MICROS = 10 * SECOND;
const SETTLE_MICROS = SECOND;
/** Maximum time from a client asking a server for the current version to the client signing its upload. */
const QUERY_LEAD_MICROS = SECOND;

export function createReadResultChecker(
  ledger: UploadLedger,
  trees: PublishedTreeChecker,
): ReadResultChecker {
  /**
   * By host and path: the uploads currently served. By path and image: the last time at which a server held that image.
   */
  const served = new Map<string, readonly number[]>();
  const lastServedAt = new Map<string, number>();
  /** By host and path: the time since which an image has been served without interruption. */
  const servedSince = new Map<string, number>();
  /** By host and path: the time of the last version change. */
  const changedAt = new Map<string, number>();
  const isSettled = (host: string, path: string, time: number): boolean =>
    (changedAt.get(locationKey(host, path)) ?? Infinity) <= time - SETTLE_MICROS;
  const nameOf = (path: string, id: number): string => `${path} ${ledger.signed.get(id)?.image}`;

  function versionsSince(path: string, time: number): readonly LedgerUpload[] {
    const present = new Set<string>();
    for (const [location, ids] of served)
      if (location.endsWith(` ${path}`)) for (const id of ids) present.add(nameOf(path, id));
    return ledger.uploadsAt(path).filter(({ id }) => {
      const name = nameOf(path, id);
      return present.has(name) || (lastServedAt.get(name) ?? -1) >= time;
    });
  }

  return {
    onTreeChange({ host }, path, ids, _, time) {
      const location = locationKey(host, path);
      for (const id of served.get(location) ?? []) lastServedAt.set(nameOf(path, id), time);
      served.set(location, ids);
      changedAt.set(location, time);
      if (ids.length === 0) servedSince.delete(location);
      else if (!servedSince.has(location)) servedSince.set(location, time);
    },
    isIntact({ host }, path, since) {
      const { ids, isCorrupted } = trees.shownAt(host, path);
      const from = servedSince.get(locationKey(host, path)) ?? Infinity;
      return (
        ids.length > 0 &&
        !isCorrupted &&
        !trees.isDamaged(host) &&
        !trees.hasLost(host, path) &&
        from <= since - SETTLE_MICROS
      );
    },
    has(server, path, since, isWanted) {
      if (!this.isIntact(server, path, since)) return false;
      return trees.shownAt(server.host, path).ids.every((id) => {
        const content = ledger.uploads.get(id)?.content;
        return content !== undefined && isWanted(content);
      });
    },
    signed(client, server, path, timestamp, time, counts) {
      if (
        !this.isIntact(server, path, time - QUERY_LEAD_MICROS) ||
        !isSettled(server.host, path, time - QUERY_LEAD_MICROS)
      )
        return;
      const current = ledger.versionOf(trees.shownAt(server.host, path).ids);
      if (current !== null && current.timestamp >= timestamp && counts(current.timestamp))
        throw new Violation(
          "signed_early",
          `${client} signed ${path} with a timestamp older than the version on ${server.host}`,
        );
    },
    basesOf(host) {
      const paths = [...ledger.uploads.values()].map(({ path }) => path);
      const present = paths.filter((path) => (served.get(locationKey(host, path)) ?? []).length > 0);
      return [...new Set(present.map(baseOf))];
    },
    surveyed({ client, verb, since, steady, behindRelay, hostOf }, machines) {
      const { path } = verb;
      const named = new Set<string>();
      const known = new Set<string>();
      for (const { address, machine, answered, features, holdings, versions, relayedBy } of machines) {
        const host = hostOf(address) ?? address;
        const about = `the survey of ${client} reports ${host}`;
        // A 0.6.12 server reports no machine ID, so one with two addresses may appear twice.
        const isKnown = machine !== null || features.length > 0 || !answered;
        if (known.has(host) && isKnown) throw new Violation("wrong_survey", `${about} twice`);
        named.add(host);
        if (isKnown) known.add(host);
        if (!steady.has(host) && !behindRelay.includes(host)) continue;
        if (!answered) throw new Violation("wrong_survey", `${about} as unreachable`);
        if (steady.has(host) !== (relayedBy === undefined))
          throw new Violation("wrong_survey", `${about} as ${steady.has(host) ? "" : "not "}relayed`);
        if (!isSettled(host, path, since)) continue;
        const complete = holdings.find((each) => each.path === path && each.state === "complete");
        const { ids } = trees.shownAt(host, path);
        const present = versions?.find(({ isPresent }) => isPresent);
        if (versions !== null && !ids.some((id) => ledger.signed.get(id)?.image === present?.image))
          throw new Violation("wrong_survey", `${about} with the wrong current version`);
        if (ids.some((id) => ledger.signed.get(id)?.image === complete?.image)) continue;
        const has = complete === undefined ? "nothing" : complete.image.slice(0, 8);
        throw new Violation(
          "wrong_survey",
          `${about} with ${has} at ${path}, but that server has ${formatUploadIds(ids)}`,
        );
      }
      for (const host of [...steady, ...behindRelay])
        if (!named.has(host)) throw new Violation("wrong_survey", `the survey of ${client} omits ${host}`);
    },
    read({ client, verb, since, copy, hasByzantineSource }, result) {
      const { path, wanted } = verb;
      if (wanted === "servers") return;
      const versions = versionsSince(path, since - STALE_READ_MICROS);
      if (!result.ok) {
        const { code } = result;
        if (typeof wanted !== "object" || hasByzantineSource || !IMAGE_CONTENT_ERRORS.includes(code)) return;
        if (versions.some(({ content }) => expectedErrorCode(content, wanted.file) === code)) return;
        throw new Violation(
          "wrong_reading",
          `${client} wrongly received ${code} for ${wanted.file} at ${path}`,
        );
      }
      const { image } = result.index;
      const uploads = ledger.uploadsOf(path, image);
      const [upload] = uploads;
      const about = `${client} read ${image.slice(0, 8)} at ${path}`;
      if (upload === undefined) {
        if (hasByzantineSource && !verb.isSigned) return;
        throw new Violation("wrong_reading", `${about}, which no client uploaded there`);
      }
      if (!hasByzantineSource && !uploads.some((each) => versions.includes(each)))
        throw new Violation(
          "wrong_reading",
          `${about}, but the servers had ${formatUploadIds(versions.map(({ id }) => id))}`,
        );
      const wrong = findReadError(result, wanted, upload.content, copy);
      if (wrong !== null)
        throw new Violation("wrong_reading", `${client} read #${upload.id} incorrectly: ${wrong}`);
    },
  };
}

function findReadError(
  { index, file }: SuccessfulRead,
  wanted: Exclude<ReadVerb["wanted"], "servers">,
  content: Content,
  copy: Subtree | null,
): string | null {
  if (wanted === "tree")
    return copy === null ? "no local copy exists" : describeTreeDifference(copy, content, () => false);
  if (wanted === "names" || wanted === "blocks") {
    const names = new Set(content.keys());
    for (let at = 0; at < index.entryCount; at++) {
      const entry = entryOf(index, at);
      const name = entry.path.slice(1);
      const own = content.get(name);
      if (name !== "" && own?.kind !== entry.kind) return `${name} is listed as a ${entry.kind}`;
      if (entry.kind === "file" && own?.kind === "file" && entry.size !== own.bytes.length)
        return `${name} is listed with ${entry.size} bytes`;
      names.delete(name);
    }
    const [missing] = names;
    return missing === undefined ? null : `${missing} is not listed`;
  }
  const own = content.get(byteStringOfText(wanted.file));
  if (own?.kind !== "file" || file === null) return `${wanted.file} is not a file of that image`;
  if (file.executable !== own.executable) return `${wanted.file} has the wrong mode`;
  return equalBytes(file.bytes, own.bytes) ? null : `${wanted.file} has the wrong content`;
}

/** Returns the error code expected when reading `file` from this content, or null if the read should succeed. */
function expectedErrorCode(content: Content, file: string): string | null {
  const name = byteStringOfText(file);
  const own = content.get(name);
  if (own !== undefined)
    return own.kind === "file" ? null : own.kind === "link" ? "is_a_link" : "is_a_directory";
  const parts = name.split("/");
  const above = parts.map((_, at) => content.get(parts.slice(0, at).join("/")));
  const isInFile = above.some((each) => each !== undefined && each.kind !== "directory");
  return isInFile ? "not_a_directory" : "no_such_file";
}
