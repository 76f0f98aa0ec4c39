/** The process of a client that runs a whole command. It supplies the files, and records what the kernel's routines sign. */
import type { DeploymentHost } from "../../../kernel/client/deployment/request.ts";
import type { UpdateRoutine } from "../../../kernel/client/update/routine.ts";
import type { ConfirmRequirement, UploaderState, UploadJob } from "../../../kernel/client/upload/uploader.ts";
import { assert } from "../../../kernel/core/base/assert.ts";
import { entryOf, pathOf } from "../../../kernel/core/index/accessors.ts";
import type { IndexBody } from "../../../kernel/core/index/builder.ts";
import { isInManifest, hasSameFile } from "../../../kernel/core/index/retain-manifest.ts";
import type { RootName } from "../../../kernel/storage/io/syscall-types.ts";
import type { PackedIndex } from "../../../kernel/core/index/packed.ts";
import type { Change, Version } from "../../model/facts.ts";
import type { SigningKey } from "../../scenarios/script/operator-verbs.ts";
import type { Content, ContentEntry } from "../../world/disk/content/content-types.ts";
import { contentBytes, fileOf } from "../../world/disk/content/generated-trees.ts";

import type { Process } from "../../world/hosts/host-types.ts";
import type { SimulatedCluster } from "../cluster/cluster-state.ts";
import { recordFallback } from "../observation/upload-observer.ts";
import { sealedTreeOf } from "./change-process.ts";
import { signedContentOf } from "./changing-clients.ts";
import { createDeploymentHost } from "./deployment-host.ts";
import { recordSettingsOf } from "./record-commands.ts";
import { immediately } from "./routine-machine.ts";
import { type UpdateObserver, type UpdateClient, writeSource, updateProcess } from "./update-process.ts";

type KnownTree = { readonly tree: IndexBody; readonly content: Content };

export type CommandTools = {
  /** Writes a source directory. */
  write(files: Content): RootName;
  readonly host: DeploymentHost;
};

export type CommandClient = Partial<
  Pick<UpdateObserver, "reported" | "surveyed" | "readingLog" | "rewrite" | "noticed">
> & {
  readonly key: SigningKey;
  readonly confirm: ConfirmRequirement | null;
  /** True if the user asks for a kept version that may have failed, instead of leaving the choice to the client. */
  readonly isRetry?: boolean;
  /** Called with each index that the client has read or signed. */
  indexed?(index: PackedIndex): void;
  routineOf(tools: CommandTools): UpdateRoutine<Change["ending"]>;
};

export function commandProcess(
  cluster: SimulatedCluster,
  run: UpdateClient,
  command: CommandClient,
): Process {
  const [{ model, monitor, coverage }, client] = [cluster, run.client.name];
  cluster.commandKeys.set(client, command.key);
  const known: KnownTree[] = [];
  let uploader: UploaderState | null = null;

  function signed(version: Version, job: UploadJob): void {
    const { path, role } = job;
    const index = uploader?.transfers.find((each) => each.job.path === path)?.source.index;
    // An uploader may also sign the change of another client, in order to complete it.
    const isOwn = version.image === index?.image;
    if (isOwn && job.known === undefined) command.indexed?.(index);
    const { oldImage = null, canary } = isOwn ? job : {};
    const planned = isOwn && job.known === undefined ? contentOfPlan(index, known) : null;
    const content = planned ?? signedContentOf(model, client, path, version.image);
    if (model.contentOf(path, version.image) === null) cluster.bytes += contentBytes(content);
    if (role === "restore" && planned !== null) coverage.countRareEvent("rollback_redeployed");
    const isRequested = command.isRetry === true && isOwn && role !== "finalise";
    const signature = {
      ...version,
      path,
      client,
      content,
      isAutomatic: planned === null ? !isRequested : role === "assets" && version.image === oldImage,
      key: command.key,
      mode: "replace",
      condition: oldImage,
      steps: canary?.steps ?? [],
      hasFiles: false,
      signedAt: model.env.now(),
    } as const;
    monitor.record({ kind: "signed", signature });
    recordFallback(cluster, signature, canary?.before ?? null);
  }

  const routine = command.routineOf({
    write(files) {
      known.push(sealedTreeOf(run, files));
      return writeSource(run, files);
    },
    // The real client downloads the blocks that servers request. `read` lines cover such reads.
    host: createDeploymentHost({
      signRecord: (_, payload) => recordSettingsOf(cluster, run, command.key).sign(payload),
      open: ({ path }, { image }) =>
        immediately(writeSource(run, signedContentOf(model, client, path, image))),
    }),
  });
  const observer: Partial<UpdateObserver> = {
    ...command,
    signed,
    uploading: (state) => void (uploader = state),
    read(path, tree) {
      known.push({ tree, content: signedContentOf(model, client, path, tree.image) });
      command.indexed?.(tree);
    },
  };
  return updateProcess(run, routine, observer, { confirm: command.confirm });
}

/** Finds the bytes of a planned image in the trees that it was composed from. */
function contentOfPlan(tree: IndexBody, sources: readonly KnownTree[]): Content {
  const content = new Map<string, ContentEntry>();
  for (let entry = 1; entry < tree.entryCount; entry++) {
    const path = pathOf(tree, entry);
    const listed = entryOf(tree, entry);
    const found =
      listed.kind === "directory"
        ? ({ kind: "directory" } as const)
        : isInManifest(path)
          ? fileOf(new Uint8Array(0))
          : sources.find((each) => hasSameFile(tree, each.tree, path))?.content.get(path.slice(1));
    assert(found !== undefined, "a planned image has only files of the build and of its bases");
    const isFile = found.kind === "file" && listed.kind === "file";
    content.set(path.slice(1), isFile ? fileOf(found.bytes, listed.executable) : found);
  }
  return content;
}
