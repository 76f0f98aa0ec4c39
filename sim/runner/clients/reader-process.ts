/** Wraps the kernel's image reader and its cluster survey as processes of a simulated host. */
import type { Machine } from "../../../adapters/runtime/ports.ts";
import type { Effect } from "../../../kernel/boundary/effect.ts";
import { formatFeaturesHeader } from "../../../kernel/core/features/handshake-header.ts";
import type { Now, VPath } from "../../../kernel/core/model/ids.ts";
import {
  createReader,
  openedIndexOf,
  readResultOf,
  step,
  type ReadTarget,
  wakeAt,
} from "../../../kernel/client/read/reader.ts";
import {
  createSurvey,
  step as surveyStep,
  surveyResults,
  wakeAt as surveyAt,
} from "../../../kernel/client/survey/survey.ts";
import type { RootName } from "../../../kernel/storage/io/syscall-types.ts";
import { routineFor } from "../../../kernel/storage/request-table.ts";
import { byteStringOfText } from "../../../kernel/core/base/text.ts";
import { createRandomBlockReader } from "./random-block-reader.ts";
import type { Process, Start } from "../../world/hosts/host-types.ts";
import type { ReadVerb } from "../../scenarios/script/script.ts";
import type { ReaderSpec, ReaderNotification } from "../protocols/protocol-interface.ts";
import { MILLISECOND } from "../../world/hosts/timeline.ts";

/** Name of the directory in which a client stores its copy of an image. */
export const COPY_DIRECTORY = "copy";
const STAGE = "1";

/**
 * Wraps the kernel's image reader as a simulated process. `notify` is called with the result, in the step in which the
 * read ends.
 */
export function readerProcess(
  spec: ReaderSpec,
  { seed, now }: Start,
  notify: (told: ReaderNotification) => void,
): Process {
  const { read, to, db, target, keys, features } = spec;
  if (read.wanted === "servers") return surveyProcess(spec, now, notify);
  const { path, isSigned, asksOthers, deadline, lasts = 0 } = read;
  const config = {
    path: path as VPath,
    wanted: wantedOf(read, target),
    entryPoints: to,
    deadlineMs: deadline / MILLISECOND,
    keys,
    mustBeSigned: isSigned,
    asksOthers,
    features,
    ...(spec.last === undefined ? {} : { last: spec.last }),
  };
  const state = createReader(config, seed, now);
  /** Adds trace events for the results of the read, so that they appear in traces. */
  const withTraceEvents = (effect: Effect): readonly Effect[] => {
    if (effect.kind === "block") {
      const { given } = effect;
      const fields = given.ok ? { path } : { path, reason: given.code };
      return [{ kind: "trace", mark: given.ok ? "block_read" : "block_missed", fields }, effect];
    }
    const result = effect.kind === "stopped" && openedIndexOf(state) === null ? readResultOf(state) : null;
    if (result === null) return [effect];
    notify({ kind: "reading", reading: result });
    const fields = result.ok ? { path, image: result.index.image } : { path, reason: result.code };
    return [{ kind: "trace", mark: result.ok ? "reading_done" : "reading_failed", fields }, effect];
  };
  const machine: Machine =
    read.wanted === "blocks"
      ? createRandomBlockReader(state, seed, lasts / MILLISECOND, notify)
      : { step: (event, at) => step(state, event, at), wakeAt: () => wakeAt(state) };
  return {
    machine: {
      step: (event, at) => machine.step(event, at).flatMap(withTraceEvents),
      wakeAt: () => machine.wakeAt(),
    },
    inspect: () => state,
    programOf: (request) => routineFor(request, { db }),
    events: [],
    listens: "at_once",
    offer: formatFeaturesHeader(features),
    user: keys,
  };
}

function surveyProcess(
  { read, to, db, keys, features }: ReaderSpec,
  now: Now,
  notify: (told: ReaderNotification) => void,
): Process {
  const { path, deadline } = read;
  const config = { path: path as VPath, entryPoints: to, deadlineMs: deadline / MILLISECOND, history: true };
  const state = createSurvey(config, now);
  return {
    machine: {
      step(event, at) {
        const effects = surveyStep(state, event, at);
        if (effects.some(({ kind }) => kind === "stopped"))
          notify({ kind: "survey", machines: surveyResults(state) });
        return effects;
      },
      wakeAt: () => surveyAt(state),
    },
    inspect: () => state,
    programOf: (request) => routineFor(request, { db }),
    events: [],
    listens: "at_once",
    offer: formatFeaturesHeader(features),
    user: keys,
  };
}

function wantedOf({ wanted, deadline }: ReadVerb, root: RootName): ReadTarget {
  if (wanted === "names" || wanted === "servers") return { kind: "index" };
  if (wanted === "blocks") return { kind: "blocks", blockMs: deadline / MILLISECOND, times: true };
  if (wanted === "tree") return { kind: "tree", root, name: COPY_DIRECTORY, stage: STAGE };
  return { kind: "file", file: byteStringOfText(`/${wanted.file}`), mustExist: true };
}
