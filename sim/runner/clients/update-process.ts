/** The process of a client that runs one of the kernel's update routines, with real readers, surveys and uploaders. */
import type { Effect } from "../../../kernel/boundary/effect.ts";
import type { UploaderReport } from "../../../kernel/boundary/upload-events.ts";
import * as reader from "../../../kernel/client/read/reader.ts";
import { createSubmitter } from "../../../kernel/client/records/submitter.ts";
import * as survey from "../../../kernel/client/survey/survey.ts";
import type { ReplaceSettings } from "../../../kernel/client/update/replace.ts";
import type { UpdateRoutine } from "../../../kernel/client/update/routine.ts";
import * as uploader from "../../../kernel/client/upload/uploader.ts";
import { formatFeaturesHeader } from "../../../kernel/core/features/handshake-header.ts";
import type { RootName } from "../../../kernel/storage/io/syscall-types.ts";
import { routineFor } from "../../../kernel/storage/request-table.ts";
import type { Change, Version } from "../../model/facts.ts";
import { type Content, writeGeneratedTree } from "../../world/disk/content/generated-trees.ts";
import type { SimDisk } from "../../world/disk/disk.ts";
import type { Process, Start } from "../../world/hosts/host-types.ts";
import type { ClientSpec } from "../protocols/protocol-interface.ts";
import { createRoutineMachine, type TaskMachineFactories } from "./routine-machine.ts";
import { versionToSign } from "./signatures.ts";

export type UpdateClient = Pick<Start, "crypto" | "seed"> & {
  readonly client: ClientSpec;
  readonly settings: ReplaceSettings;
  readonly disk: SimDisk;
};

export type UpdateObserver = {
  /** Called when an upload starts. */
  uploading(state: uploader.UploaderState): void;
  signed(version: Version, job: uploader.UploadJob): void;
  reported(report: UploaderReport): void;
  surveyed?(servers: readonly survey.SurveyedServer[]): void;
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
  const machine = createRoutineMachine(routine, taskMachinesOf(run, observer, overrides), (ending) => {
    observer.ended?.(ending);
    return [{ kind: "trace", mark: "upload_ended", fields: { ok: ending === "made", ending } }];
  });
  return {
    machine,
    inspect: () => machine.inspect(),
    programOf: (request) => routineFor(request, { db: client.db }),
    events: [],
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

function taskMachinesOf(
  run: UpdateClient,
  observer: Partial<UpdateObserver>,
  overrides: Partial<uploader.UploaderConfig>,
): TaskMachineFactories {
  const { client, settings, seed } = run;
  const { path } = settings;
  const { features } = client;
  const keys = [run.crypto.publicKeyOf(client.secret)];
  let count = 0;
  const nextSeed = (): string => `${seed}/${count++}`;
  return {
    read(request, now) {
      const config = { ...request, path, keys, mustBeSigned: false, asksOthers: true, features };
      const state = reader.createReader(config, nextSeed(), now);
      return {
        state,
        step: (event, at) => reader.step(state, event, at),
        wakeAt: () => reader.wakeAt(state),
        result: () => reader.readResultOf(state) ?? { ok: false, code: "unreachable", detail: "" },
      };
    },
    survey(request, now) {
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
    },
    submit: (request) => createSubmitter(request, features),
    upload({ job, entryPoints, rules, onReport }, now) {
      const config = {
        ...uploader.UPLOADER_DEFAULTS,
        features,
        uploads: [{ ...job, trusted: { keys } }],
        clusters: [{ name: "cluster", entryPoints }],
        deadlineMs: settings.deadlineMs,
        lookMs: VERSION_QUERY_MS,
        ...overrides,
        ...rules,
      };
      const state = uploader.createUploader(config, nextSeed(), now);
      const indexOf = () => state.transfers[0]?.source.index ?? null;
      observer.uploading?.(state);
      const observe = (effect: Effect): readonly Effect[] => {
        if (effect.kind === "report") {
          observer.reported?.(effect.report);
          onReport(effect.report);
        }
        const version = effect.kind === "sign" ? versionToSign(path, effect) : null;
        if (version === null) return [effect];
        observer.signed?.(version, job);
        return [effect, { kind: "trace", mark: "signing", fields: version }];
      };
      return {
        state,
        step: (event, at) => uploader.step(state, event, at).flatMap(observe),
        wakeAt: () => uploader.wakeAt(state),
        result: () => ({
          succeeded: uploader.didUploadsSucceed(state),
          sourceFailed: false,
          index: indexOf(),
        }),
      };
    },
  };
}
