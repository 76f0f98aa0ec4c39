/** The process of a client that runs one of the kernel's update routines, with real readers, surveys and uploaders. */
import { LOG_ROUTE } from "../../../kernel/boundary/status/status-page-parser.ts";
import type { Effect } from "../../../kernel/boundary/effect.ts";
import type { UploaderReport } from "../../../kernel/boundary/upload-events.ts";
import type { ServerMemory } from "../../../kernel/client/pool/server-memory.ts";
import * as reader from "../../../kernel/client/read/reader.ts";
import { createSubmitter } from "../../../kernel/client/records/submitter.ts";
import * as survey from "../../../kernel/client/survey/survey.ts";
import type { ReplaceSettings } from "../../../kernel/client/update/replace.ts";
import type { UpdateRoutine, UpdateTasks, UploadRequest } from "../../../kernel/client/update/routine.ts";
import * as uploader from "../../../kernel/client/upload/uploader.ts";
import { formatFeaturesHeader } from "../../../kernel/core/features/handshake-header.ts";
import type { PackedIndex } from "../../../kernel/core/index/packed.ts";
import type { VPath, Now } from "../../../kernel/core/model/ids.ts";
import type { RootName } from "../../../kernel/storage/io/syscall-types.ts";
import { routineFor } from "../../../kernel/storage/request-table.ts";
import type { Change, Version } from "../../model/facts.ts";
import { type Content, writeGeneratedTree } from "../../world/disk/content/generated-trees.ts";
import type { SimDisk } from "../../world/disk/disk.ts";
import type { Process, Start } from "../../world/hosts/host-types.ts";
import type { ClientSpec } from "../protocols/protocol-interface.ts";
import {
  createRoutineMachine,
  type TaskMachineFactories,
  type TaskMachine,
  createBranchMachine,
  type MachineCounter,
} from "./routine-machine.ts";
import { versionToSign } from "./signatures.ts";

export type UpdateClient = Pick<Start, "crypto" | "seed"> & {
  readonly client: ClientSpec;
  readonly settings: ReplaceSettings;
  readonly disk: SimDisk;
  readonly memory: ServerMemory;
};

export type UpdateObserver = {
  /** Called when an upload starts. */
  uploading(state: uploader.UploaderState): void;
  signed(version: Version, job: uploader.UploadJob): void;
  /** @param isSilent true if the user does not see the report */
  reported(report: UploaderReport, isSilent: boolean): void;
  /** Called with each index that the client has read. */
  read?(path: VPath, index: PackedIndex): void;
  /** Lets a script line set what no option of a command can. */
  rewrite?(job: uploader.UploadJob): uploader.UploadJob;
  surveyed?(servers: readonly survey.SurveyedServer[]): void;
  /** Called when the client requests a log. The last survey has then served only to find the servers that have one. */
  readingLog?(): void;
  noticed?(kind: string): void;
  ended(ending: Change["ending"]): void;
};

const VERSION_QUERY_MS = 2_000; // the same as in the real commands

/** @param overrides the command's settings for each of its uploads */
export function updateProcess(
  run: UpdateClient,
  routine: UpdateRoutine<Change["ending"]>,
  observer: Partial<UpdateObserver> = {},
  overrides: Partial<uploader.UploaderConfig> = {},
): Process {
  const { client, crypto } = run;
  const counter = { count: 0 };
  const machine = createRoutineMachine(
    routine,
    taskMachinesOf(run, observer, overrides, counter),
    (ending) => {
      observer.ended?.(ending);
      return [{ kind: "trace", mark: "upload_ended", fields: { ok: ending === "made", ending } }];
    },
    counter,
    observer.noticed,
  );
  return {
    machine,
    inspect: () => machine.inspect(),
    programOf: (request) => routineFor(request, { db: client.db }),
    events: [],
    memory: run.memory,
    listens: "at_once",
    offer: formatFeaturesHeader(client.features),
    user: [crypto.publicKeyOf(client.secret)],
    sign: (payload) => [crypto.sign(client.secret, payload)],
  };
}

/** Writes the files of one upload to a new source directory. */
export function writeSource({ disk, client }: UpdateClient, files: Content): RootName {
  const root = `${client.source}${disk.roots().length}` as RootName;
  disk.makeRoot(root);
  writeGeneratedTree(disk, root, files);
  return root;
}

export function surveyMachineOf(
  path: VPath,
  observer: Partial<UpdateObserver> = {},
): TaskMachineFactories["survey"] {
  return (request, now) => {
    const state = survey.createSurvey({ ...request, path, history: true }, now);
    return {
      state,
      step: (event, at) => survey.step(state, event, at),
      wakeAt: () => survey.wakeAt(state),
      result() {
        const servers = survey.surveyResults(state);
        observer.surveyed?.(servers);
        return servers;
      },
    };
  };
}

function taskMachinesOf(
  run: UpdateClient,
  observer: Partial<UpdateObserver>,
  overrides: Partial<uploader.UploaderConfig>,
  counter: MachineCounter,
  path = run.settings.path,
  tasks = { count: 0 },
): TaskMachineFactories {
  const { client, settings, seed, memory } = run;
  const { features } = client;
  const keys = [run.crypto.publicKeyOf(client.secret)];
  const nextSeed = (): string => `${seed}/${tasks.count++}`;

  function read(
    request: UpdateTasks["read"]["request"] & Partial<reader.ReaderConfig>,
    now: Now,
  ): TaskMachine<"read"> {
    const state = reader.createReader(
      { path, keys, mustBeSigned: false, asksOthers: true, features, memory, ...request },
      nextSeed(),
      now,
    );
    return {
      state,
      step: (event, at) => reader.step(state, event, at),
      wakeAt: () => reader.wakeAt(state),
      result() {
        const result = reader.readResultOf(state) ?? { ok: false, code: "unreachable", detail: "" };
        if (result.ok) observer.read?.(path, result.index);
        return result;
      },
    };
  }

  function upload(
    jobs: readonly uploader.UploadJob[],
    rules: Partial<uploader.UploaderConfig> & Pick<uploader.UploaderConfig, "clusters">,
    { onReport, isSilent = false }: Pick<UploadRequest, "onReport" | "isSilent">,
    now: Now,
  ): TaskMachine<"upload"> & TaskMachine<"uploads"> {
    const uploads = jobs.map((job) => ({ ...(observer.rewrite?.(job) ?? job), trusted: { keys } }));
    const defaults = {
      ...uploader.UPLOADER_DEFAULTS,
      deadlineMs: settings.deadlineMs,
      lookMs: VERSION_QUERY_MS,
    };
    const state = uploader.createUploader(
      { ...defaults, features, memory, uploads, ...overrides, ...rules },
      nextSeed(),
      now,
    );
    const { transfers } = state;
    observer.uploading?.(state);
    const observe = (effect: Effect): readonly Effect[] => {
      if (effect.kind === "report") {
        observer.reported?.(effect.report, isSilent);
        onReport(effect.report);
      }
      if (effect.kind !== "sign") return [effect];
      const traces = uploads.flatMap((job): readonly Effect[] => {
        const version = versionToSign(job.path, effect);
        if (version === null) return [];
        observer.signed?.(version, job);
        return [{ kind: "trace", mark: "signing", fields: version }];
      });
      return [effect, ...traces];
    };
    return {
      state,
      step: (event, at) => uploader.step(state, event, at).flatMap(observe),
      wakeAt: () => uploader.wakeAt(state),
      result: () => ({
        succeeded: uploader.didUploadsSucceed(state),
        sourceFailed: false,
        index: transfers[0]?.source.index ?? null,
        transfers,
      }),
    };
  }

  return {
    read,
    index: ({ version: { image, sources }, ...options }, now) =>
      read(
        { wanted: { kind: "index" }, entryPoints: sources, ...options, asksOthers: false, version: image },
        now,
      ),
    survey: surveyMachineOf(path, observer),
    onPage(target) {
      if (target.startsWith(LOG_ROUTE)) observer.readingLog?.();
    },
    submit: (request) => createSubmitter(request, features),
    upload: ({ job, entryPoints, rules, ...reporting }, now) =>
      upload([job], { clusters: [{ name: "cluster", entryPoints }], ...rules }, reporting, now),
    uploads: ({ jobs, ...rules }, now) => upload(jobs, rules, { onReport() {} }, now),
    branch: ({ place, routine }) =>
      createBranchMachine(
        routine,
        taskMachinesOf(run, observer, overrides, counter, place.path, tasks),
        counter,
      ),
  };
}
