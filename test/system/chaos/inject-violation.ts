/**
 * Implements `--plant`: deliberately corrupts the disk of a suspended server, to prove that the checker detects the
 * violation.
 */
import { cpSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import type { InjectedViolation } from "./options.ts";
import type { UploadWorkload } from "./upload-workload.ts";

export function injectViolation(images: string, violation: InjectedViolation, uploads: UploadWorkload): void {
  const name = readdirSync(images).find((each) => !each.startsWith("."));
  if (name === undefined) throw new Error("there is no image to corrupt");
  const path = join(images, name);
  switch (violation) {
    case "content": {
      const file = join(path, "number");
      writeFileSync(file, readFileSync(file, "utf8").replace(/^./, "x"));
      return;
    }
    case "lost":
      rmSync(path, { recursive: true });
      return;
    case "foreign":
      writeFileSync(join(images, "passwd"), "root");
      return;
    case "rollback": {
      // Restore the first image that was uploaded to this path, which has long been replaced.
      const first = uploads.firstTrees.get(`/site/${name}`);
      if (first === undefined) throw new Error(`nothing was ever uploaded to ${name}`);
      rmSync(path, { recursive: true });
      cpSync(first, path, { recursive: true });
    }
  }
}
