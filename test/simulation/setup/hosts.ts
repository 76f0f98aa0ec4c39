/** The model's hosts, and what each step does to one. A host is an immutable `HostState`, so a changed host is a new object. */
import { parseServerRecord } from "../../../adapters/cli/setup/directory/parse-records.ts";
import { parseHostState, parseKeyLines } from "../../../adapters/cli/setup/host-state.ts";
import {
  type FileChanges,
  keyEntryOf,
  withChanges,
} from "../../../kernel/client/setup/hosts/file-changes.ts";
import {
  type HostState,
  KEY_FILE,
  type KeyLine,
  managedFilesIn,
  PEERS_FILE,
  RECORD_FILE,
} from "../../../kernel/client/setup/hosts/host.ts";
import type { Program } from "../../../kernel/client/setup/install/program-choice.ts";
import type { Step } from "../../../kernel/client/setup/steps.ts";
import { linesOf } from "./files.ts";

export const BLANK_HOST = parseHostState(
  "system Linux\ncpu x86_64\nlibc glibc 2.36\nsystemd yes\nfree 1000000",
);

export const hasKey = ({ keys }: HostState): boolean => keys.length > 0;
export const nameOf = ({ label }: { readonly label: string }): string => label.replace("root@", "");

const keysByText = new Map<string, readonly KeyLine[]>();

/** Deriving a fingerprint takes longer than a whole plan. */
export function keysIn(text: string): readonly KeyLine[] {
  const keys =
    keysByText.get(text) ?? parseKeyLines(text).map(({ id, line, replaces }) => ({ id, line, replaces }));
  keysByText.set(text, keys);
  return keys;
}

function write(host: HostState, changes: FileChanges): HostState {
  const configuration = withChanges(host.configuration, changes);
  const read = (path: string): string => configuration.get(path)?.text ?? "";
  const keys = keysIn(read(KEY_FILE));
  return {
    ...host,
    configuration,
    files: managedFilesIn(configuration),
    record: changes.has(RECORD_FILE) ? parseServerRecord(read(RECORD_FILE)) : host.record,
    keys,
    fingerprints: keys.map(({ id }) => id),
    peers: linesOf(read(PEERS_FILE)).filter((line) => !line.startsWith("#")),
  };
}

export function withService(host: HostState, isRunning: boolean): HostState {
  return { ...host, isRunning, isPortOpen: isRunning, hasData: host.hasData || isRunning };
}

const withProgram = (host: HostState, program: Program | null): HostState =>
  program === null ? host : { ...host, installation: "setup", version: program.release };

/** Returns the states that a host passes through during a step. A kill can leave it in any of them. */
export function statesDuring(step: Step, name: string, host: HostState): readonly HostState[] {
  const own = <Entry extends { readonly server: { readonly label: string } }>(
    entries: readonly Entry[],
  ): Entry => entries.find(({ server }) => nameOf(server) === name)!;
  switch (step.kind) {
    case "configure": {
      const { changes, restarts } = own(step.updates);
      return [{ ...write(host, changes), pending: host.pending ?? (restarts ? "upgrade" : null) }];
    }
    case "write_keys":
      return [write(host, new Map([[KEY_FILE, keyEntryOf(step.keys, host.configuration.get(KEY_FILE))]]))];
    case "upgrade": {
      const marked = { ...host, pending: "upgrade" } as const;
      const upgraded = withService(withProgram(marked, step.program), true);
      return [marked, upgraded, { ...upgraded, pending: null }];
    }
    case "install": {
      const marked = { ...host, pending: "join" } as const;
      return [marked, withProgram(marked, own(step.installations).program)];
    }
    case "initialise":
      return [write(host, own(step.joins).entries)];
    case "start":
      return [withService(host, true)];
    case "restart":
      return [{ ...withService(host, true), pending: null }];
    case "finish_join":
      return [{ ...host, pending: null }];
    case "uninstall":
      return [withService(host, false), BLANK_HOST];
    default:
      return "writes" in step ? [write(host, own(step.writes).changes)] : [];
  }
}
