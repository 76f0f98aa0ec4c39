/** Loads `packaging/kubernetes/ciruela.yaml`. The types cover only the fields that the tests use. */
import { readFileSync } from "node:fs";
import { parseAllDocuments } from "yaml";

type KubernetesObject = {
  readonly kind: string;
  readonly metadata: { readonly name: string; readonly namespace: string };
};
type Probe = { readonly exec: { readonly command: readonly string[] }; readonly timeoutSeconds?: number };
type StringMap = Readonly<Record<string, string>>;

type Container = {
  readonly image: string;
  readonly resources?: { readonly requests?: StringMap };
  readonly command?: readonly string[];
  readonly args?: readonly string[];
  readonly ports?: readonly { readonly name: string; readonly containerPort: number }[];
  readonly volumeMounts: readonly { readonly name: string; readonly mountPath: string }[];
  readonly securityContext: { readonly runAsUser: number; readonly runAsGroup?: number };
  readonly startupProbe?: Probe;
  readonly livenessProbe?: Probe;
  readonly readinessProbe?: Probe;
};
type ConfigMap = KubernetesObject & { readonly data: StringMap };
type Service = KubernetesObject & {
  readonly spec: {
    readonly clusterIP: string;
    readonly selector: StringMap;
    readonly ports: readonly { readonly port: number }[];
  };
};
type DaemonSet = KubernetesObject & {
  readonly spec: {
    readonly template: {
      readonly metadata: { readonly labels: StringMap; readonly annotations: StringMap };
      readonly spec: {
        readonly initContainers: readonly [Container];
        readonly containers: readonly [Container];
        readonly volumes: readonly { readonly name: string }[];
      };
    };
  };
};

const FILE = "packaging/kubernetes/ciruela.yaml";

function find(kind: string, name = "ciruela"): unknown {
  const all = parseAllDocuments(readFileSync(FILE, "utf8")).map((each) => each.toJS() as KubernetesObject);
  const found = all.find((each) => each.kind === kind && each.metadata.name === name);
  if (found === undefined) throw new Error(`${FILE} has no ${kind} ${name}`);
  return found;
}

export const loadDaemonSet = (): DaemonSet => find("DaemonSet") as DaemonSet;

export function loadManifests(): {
  readonly configMap: ConfigMap;
  readonly configs: ConfigMap;
  readonly service: Service;
  readonly set: DaemonSet;
} {
  return {
    configMap: find("ConfigMap") as ConfigMap,
    configs: find("ConfigMap", "ciruela-configs") as ConfigMap,
    service: find("Service") as Service,
    set: loadDaemonSet(),
  };
}
