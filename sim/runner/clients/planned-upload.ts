/**
 * The process of an `upload` line that needs a plan. It runs the kernel's deployment routine up to its first upload, and
 * then becomes a bare uploader, whose state the protocol invariants audit. The line thus stands for a client that finds
 * neither secrets nor retained files in kept versions, and that exits before the final signature of a rollout.
 */
import type { Effect } from "../../../kernel/boundary/effect.ts";

import type { UpdateRoutine, UpdateTasks } from "../../../kernel/client/update/routine.ts";
import type { UploadJob } from "../../../kernel/client/upload/uploader.ts";
import { createSubmitter } from "../../../kernel/client/records/submitter.ts";
import type { Features } from "../../../kernel/core/features/feature.ts";
import type { ByteString } from "../../../kernel/core/base/text.ts";
import { addDirectory, addFile, build, createBuilder } from "../../../kernel/core/index/builder.ts";
import { BLOCK_BYTES } from "../../../kernel/core/index/packed.ts";
import type { Address, ImageId, Now, OpId, VPath } from "../../../kernel/core/model/ids.ts";
import type { Process } from "../../world/hosts/host-types.ts";
import {
  type TaskMachineFactories,
  immediateTask,
  createBranchMachine,
  createRoutineMachine,
} from "./routine-machine.ts";
import { surveyMachineOf } from "./update-process.ts";

/** Separates the routine's operations from the uploader's, because a response may arrive after the survey has ended. */
const ROUTINE_OP_OFFSET = 1_000_000_000;

/** Returns an index of one file, which passes the checks of a rollback and leaves it nothing to retain. */
function ordinaryIndexOf(image: ImageId): UpdateTasks["index"]["result"] {
  const builder = createBuilder("blake2b/256", BLOCK_BYTES, true);
  addDirectory(builder, "/" as ByteString);
  addFile(builder, "file" as ByteString, false, 0);
  const unlisted = { timestamp: null, signatures: [], signers: [], hosts: new Map(), arriving: null };
  return {
    ok: true,
    index: { ...build(builder), image, textBytes: 0 },
    text: new Uint8Array(),
    file: null,
    provenance: { ...unlisted, address: "" as Address },
  };
}

/** @param startUploader returns the process that takes over, or null if there is none */
export function plannedUploadProcess(
  routine: UpdateRoutine<unknown>,
  path: VPath,
  features: Features,
  startUploader: (job: UploadJob, now: Now) => Process | null,
): Pick<Process, "machine" | "inspect"> {
  let planned: UploadJob | undefined;
  let uploader: Process | null = null;
  const machines: Partial<TaskMachineFactories> = {
    survey(request, now) {
      const machine = surveyMachineOf(path)(request, now);
      // The rollout starts despite older servers, as it does if they miss the survey, so that the uploader meets them.
      return {
        ...machine,
        result: () => machine.result().map((each) => ({ ...each, features: [...each.features, "canary"] })),
      };
    },
    submit: (request) => createSubmitter(request, features),
    index: ({ version }) => immediateTask(ordinaryIndexOf(version.image)),
    branch: (request) => createBranchMachine(request.routine, machines),
    uploads({ jobs }) {
      [planned] = jobs;
      return immediateTask({ succeeded: false, sourceFailed: false, transfers: [] });
    },
  };
  const planner = createRoutineMachine(routine, machines, () => []);

  function handOver(now: Now): readonly Effect[] {
    uploader = planned === undefined ? null : startUploader(planned, now);
    return uploader?.machine.step({ kind: "wake" }, now) ?? [{ kind: "stopped" }];
  }

  return {
    inspect: () => uploader?.inspect?.() ?? planner.inspect(),
    machine: {
      wakeAt: () => (uploader?.machine ?? planner).wakeAt(),
      step(event, now) {
        const isResponse = "op" in event && event.op >= ROUTINE_OP_OFFSET;
        if (uploader !== null) return isResponse ? [] : uploader.machine.step(event, now);
        if (event.kind === "stop") return [{ kind: "stopped" }];
        const own = isResponse ? { ...event, op: (event.op - ROUTINE_OP_OFFSET) as OpId } : event;
        return planner.step(own, now).flatMap((effect) => {
          if (effect.kind === "stopped") return handOver(now);
          return "op" in effect ? { ...effect, op: (effect.op + ROUTINE_OP_OFFSET) as OpId } : effect;
        });
      },
    },
  };
}
