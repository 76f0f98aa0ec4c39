/** Checks that "Downgrades" names every setting that would keep an older server from starting, or make an older client reject its project. */
import { expect, test } from "vitest";
import { TARGET_KEYS } from "../../../adapters/client/project/project-file.ts";
import { DIRECTORY_OPTIONS } from "../../../adapters/daemon/config/directory-file.ts";
import { SERVER_OPTIONS } from "../../../adapters/daemon/config/server-file.ts";
import { codeSpansOf, tableBelow } from "../../support/doc-tables.ts";

const PAGES = ["docs/migrate.md", "docs/reference/early-builds.md"];

/** `original` has the keys of the first release that read the file. Never extend it: add a row to the manual. */
const FILES = [
  {
    file: "server.yaml",
    keys: SERVER_OPTIONS,
    original: `zone upload-rate download-rate enforce-download-keys mode tls-certificate tls-key tls-authority
      check after hook-timeout keep-versions directories`,
  },
  {
    file: "configs/NAME.yaml",
    keys: DIRECTORY_OPTIONS,
    original: `directory append-only num-levels upload-keys download-keys auto-clean keep-list-file
      keep-min-directories keep-max-directories keep-recent`,
  },
  {
    file: "ciruela.yaml",
    keys: TARGET_KEYS,
    original: "hosts cluster identity source destination exclude executable confirm proxy",
  },
];

test.each(FILES)(
  "the downgrade steps remove exactly the keys that were added to $file",
  ({ file, keys, original }) => {
    const removal = new RegExp(`^Remove (.*) from \`${file}\``);
    const removed = PAGES.flatMap((page) => tableBelow(page, "Downgrades")).flatMap(([, change = ""]) =>
      codeSpansOf(removal.exec(change)?.[1]),
    );
    expect(new Set([...original.split(/\s+/), ...removed])).toEqual(new Set(keys));
  },
);
