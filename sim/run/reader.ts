/** Wraps the kernel's image reader and its cluster survey as processes of a simulated host. */
import type { Machine } from "../../adapters/port.ts";
import type { Effect } from "../../kernel/effect.ts";
import { printOffer } from "../../kernel/features/offer.ts";
import type { Now, VPath } from "../../kernel/ids.ts";
import { createReader, openedBy, readingOf, step, type Wanted, wakeAt } from "../../kernel/client/reader.ts";
import {
  createSurvey,
  step as surveyStep,
  surveyed,
  wakeAt as surveyAt,
} from "../../kernel/client/survey.ts";
import type { RootName } from "../../kernel/storage/call.ts";
import { programOf } from "../../kernel/storage/program.ts";
import { byteStringOfText } from "../../kernel/text.ts";
import { blockReader } from "./block-reader.ts";
import type { Process, Start } from "../world/host-types.ts";
import type { ReadVerb } from "../script/script.ts";
import type { ReaderSpec, Told } from "./participants.ts";
import { MILLISECOND } from "../world/timeline.ts";

/** Name of the directory in which a client stores its copy of an image. */
export const COPY = "copy";
const STAGE = "1";

/** @param tell  called with the result, in the step in which the read ends */
export function readerProcess(spec: ReaderSpec, { seed, now }: Start, tell: (told: Told) => void): Process {
  const { read, to, db, target, keys, features } = spec;
  if (read.wanted === "servers") return surveyProcess(spec, now, tell);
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
  const withMark = (effect: Effect): readonly Effect[] => {
    if (effect.kind === "block") {
      const { given } = effect;
      const fields = given.ok ? { path } : { path, reason: given.code };
      return [{ kind: "trace", mark: given.ok ? "block_read" : "block_missed", fields }, effect];
    }
    const reading = effect.kind === "stopped" && openedBy(state) === null ? readingOf(state) : null;
    if (reading === null) return [effect];
    tell({ kind: "reading", reading });
    const fields = reading.ok ? { path, image: reading.index.image } : { path, reason: reading.code };
    return [{ kind: "trace", mark: reading.ok ? "reading_done" : "reading_failed", fields }, effect];
  };
  const machine: Machine =
    read.wanted === "blocks"
      ? blockReader(state, seed, lasts / MILLISECOND, tell)
      : { step: (event, at) => step(state, event, at), wakeAt: () => wakeAt(state) };
  return {
    machine: {
      step: (event, at) => machine.step(event, at).flatMap(withMark),
      wakeAt: () => machine.wakeAt(),
    },
    inspect: () => state,
    programOf: (request) => programOf(request, { db }),
    events: [],
    listens: "at_once",
    offer: printOffer(features),
    user: keys,
  };
}

function surveyProcess({ read, to, db, keys }: ReaderSpec, now: Now, tell: (told: Told) => void): Process {
  const { path, deadline } = read;
  const config = { path: path as VPath, entryPoints: to, deadlineMs: deadline / MILLISECOND, history: true };
  const state = createSurvey(config, now);
  return {
    machine: {
      step(event, at) {
        const effects = surveyStep(state, event, at);
        if (effects.some(({ kind }) => kind === "stopped"))
          tell({ kind: "survey", machines: surveyed(state) });
        return effects;
      },
      wakeAt: () => surveyAt(state),
    },
    inspect: () => state,
    programOf: (request) => programOf(request, { db }),
    events: [],
    listens: "at_once",
    user: keys,
  };
}

function wantedOf({ wanted, deadline }: ReadVerb, root: RootName): Wanted {
  if (wanted === "names" || wanted === "servers") return { kind: "index" };
  if (wanted === "blocks") return { kind: "blocks", blockMs: deadline / MILLISECOND, times: true };
  if (wanted === "tree") return { kind: "tree", root, name: COPY, stage: STAGE };
  return { kind: "file", file: byteStringOfText(`/${wanted.file}`), mustExist: true };
}
