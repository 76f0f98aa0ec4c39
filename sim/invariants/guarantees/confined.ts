/** Confined: a server never changes a mounted volume, never deletes an operator's files, and publishes only signed paths. */
import { directoryKeyOf } from "../../model/configuration.ts";
import { diskPathOf } from "../../runner/observation/inspect-server.ts";
import { isForeignMarker } from "../../world/disk/content/foreign-files.ts";
import type { Host } from "../../world/hosts/host-types.ts";
import type { CheckedRun, Invariant } from "../invariant.ts";
import { Violation } from "../violation.ts";

export function confined({ model }: CheckedRun): Invariant {
  /** Checks that the directories above the images contain only hidden entries and the operator's own. */
  function checkStrayEntries({ name: host, disk }: Host): void {
    const paths = [...model.signatures.keys()];
    for (const key of new Set(paths.map(directoryKeyOf))) {
      const [root] = diskPathOf(`/${key}`);
      const images = paths.filter((path) => directoryKeyOf(path) === key).map((path) => diskPathOf(path)[1]);
      const queue: string[] = [...disk.names(root, "")];
      for (const entry of queue) {
        if (images.includes(entry) || /(^|\/)\./.test(entry) || isForeignMarker(entry)) continue;
        const children = disk.names(root, entry);
        if (children.length === 0 && disk.subtree(root, entry)?.kind !== "directory")
          throw new Violation("stray_entry", `${host} has the stray entry ${entry} in ${root}`);
        queue.push(...children.map((name) => `${entry}/${name}`));
      }
    }
  }

  return {
    onFsCall({ name, disk }, call) {
      const outside = disk.volumeWrite();
      if (outside !== null)
        throw new Violation("outside_modified", `${name} modified a mounted volume: ${outside}`);
      if (call.call === "unlink" && isForeignMarker(call.name))
        throw new Violation("foreign_deleted", `${name} deleted the operator's file ${call.name}`);
    },
    onConverged: (healthy) => healthy.forEach(checkStrayEntries),
  };
}
