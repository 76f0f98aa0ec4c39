/** Metrics have no static table, so the manual reads them from an idle server with one directory and a certificate. */
import { clusterKeyOf } from "../../adapters/crypto/auth/cluster-key.ts";
import { generateCertificate } from "../../adapters/crypto/auth/self-signed-certificate.ts";
import { processMetrics } from "../../adapters/daemon/monitoring/process-metrics.ts";
import { securityMetrics } from "../../adapters/daemon/monitoring/security-metrics.ts";
import {
  type Config,
  DEFAULT_LIMITS,
  DEFAULT_SETTINGS,
  directoryConfig,
} from "../../kernel/boundary/config.ts";
import { OPEN_SECURITY } from "../../kernel/boundary/security-mode.ts";
import { FEATURES } from "../../kernel/core/features/feature.ts";
import type { MachineId, MonoMs, UnixMs } from "../../kernel/core/model/ids.ts";
import { createNode } from "../../kernel/server/dispatch/step.ts";
import { type Metric, metricsOf } from "../../kernel/server/monitoring/status/status.ts";
import type { RootName } from "../../kernel/storage/io/syscall-types.ts";

const CONFIG: Config = {
  machine: "0".repeat(32) as MachineId,
  hostname: "web1",
  port: 24783,
  directories: [
    directoryConfig({
      key: "site",
      root: "/srv/ciruela/site" as RootName,
      appendOnly: false,
      numLevels: 1,
      uploadKeys: [],
      autoClean: false,
      keepListFile: null,
      keepMin: 1,
      keepMax: 1,
      keepRecentMs: 0,
    }),
  ],
  acceptUnlisted: false,
  features: FEATURES,
  settings: DEFAULT_SETTINGS,
  security: OPEN_SECURITY,
  limits: DEFAULT_LIMITS,
};

export async function sampleMetrics(): Promise<readonly Metric[]> {
  const key = clusterKeyOf(Buffer.alloc(32, 1));
  return [
    ...metricsOf(createNode(CONFIG, "manual", { mono: 0 as MonoMs, wall: 0 as UnixMs })),
    ...securityMetrics({ mode: "closed", keys: [key], certificate: await generateCertificate(key) }, null),
    ...processMetrics("1"),
  ];
}
