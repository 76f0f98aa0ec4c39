/** Builds a server's configuration in code, for programs that embed the kernel and have no configuration files. */
import { type Features, featuresWithout } from "../core/features/feature.ts";
import type { MachineId } from "../core/model/ids.ts";
import type { RootName } from "../storage/io/syscall-types.ts";
import { type Config, DEFAULT_LIMITS, DEFAULT_SETTINGS, directoryConfig } from "./config.ts";
import { OPEN_SECURITY } from "./security-mode.ts";

/** The features that a plain transport supports. `multiplex` also needs `adapters/runtime/stream-server.ts`. */
export const PLAIN_FEATURES: Features = featuresWithout(["multiplex"]);

export type BasicConfig = Pick<Config, "hostname" | "port"> & {
  /** 32 hexadecimal digits that are unique in the cluster. */
  readonly machine: string;
  /** By name, the absolute path of each base directory. The name `site` serves paths such as `/site/current`. */
  readonly directories: Readonly<Record<string, string>>;
};

/** Returns an open server whose paths can be replaced by master keys, and are never cleaned up. */
export function defaultConfig({ machine, directories, ...address }: BasicConfig): Config {
  const settings = { appendOnly: false, numLevels: 1, uploadKeys: [], autoClean: false, keepListFile: null };
  const unusedRetention = { keepMin: 2, keepMax: 100, keepRecentMs: 172_800_000 };
  return {
    ...address,
    machine: machine as MachineId,
    directories: Object.entries(directories).map(([key, root]) =>
      directoryConfig({ key, root: root as RootName, ...settings, ...unusedRetention }),
    ),
    acceptUnlisted: false,
    features: PLAIN_FEATURES,
    settings: DEFAULT_SETTINGS,
    security: OPEN_SECURITY,
    limits: DEFAULT_LIMITS,
  };
}
