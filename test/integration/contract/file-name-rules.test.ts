/** Runs the checks for case-insensitive names and name length limits against the simulated disk. */
import { test } from "vitest";
import type { RootName } from "../../../kernel/storage/io/syscall-types.ts";
import { createSimDisk } from "../../../sim/world/disk/disk.ts";
import { expectCaseFolding, expectNameLengthLimit } from "./file-name-checks.ts";

const ROOT = "/images" as RootName;

test.each(["weak", "ordered"] as const)(
  "the simulated disk (%s crash model) can be configured to ignore case in file names and to limit their length",
  (model) => {
    const disk = createSimDisk(model);
    disk.makeRoot(ROOT);
    disk.setNames(ROOT, { fold: (name) => name.toLowerCase(), bytesMax: 143 });
    expectCaseFolding(disk, ROOT);
    expectNameLengthLimit(disk, ROOT, 143);
  },
);
