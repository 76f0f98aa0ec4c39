/**
 * Static checks of the example reverse proxy configurations. `test/system/browser/dashboard-tls-and-proxy.system.ts` runs the nginx example
 * for real.
 */
import { readFileSync } from "node:fs";
import { expect, test } from "vitest";
import { parseAllDocuments } from "yaml";
import { parseServerFile } from "../../../adapters/daemon/config/server-file.ts";
import { loadManifests } from "./kubernetes-manifests.ts";

const INGRESS = "packaging/kubernetes/ingress.yaml";

/** Parses the `page-names` setting for `server.yaml` that a comment in the file suggests. */
function pageNamesIn(file: string): readonly string[] {
  const [line = ""] = /page-names: .*/.exec(readFileSync(file, "utf8")) ?? [];
  const read = parseServerFile("server.yaml", Buffer.from(line));
  return read.ok ? read.security.pageNames : [];
}

test("the ingress routes to the servers' TCP port under a host name that they accept", () => {
  const documents = parseAllDocuments(readFileSync(INGRESS, "utf8"));
  const [service, ingress] = Array.from(documents, (each): unknown => each.toJS());
  const { set, service: headless } = loadManifests();
  const { namespace } = headless.metadata;
  expect(set.spec.template.spec.containers[0].ports).toContainEqual(
    expect.objectContaining({ name: "tcp", protocol: "TCP" }),
  );
  expect(service).toMatchObject({
    metadata: { name: "ciruela-page", namespace },
    spec: { selector: set.spec.template.metadata.labels, ports: [{ name: "page", targetPort: "tcp" }] },
  });
  const backend = { service: { name: "ciruela-page", port: { name: "page" } } };
  const hosts = pageNamesIn(INGRESS);
  expect(ingress).toMatchObject({
    metadata: { namespace },
    spec: { tls: [{ hosts }], rules: hosts.map((host) => ({ host, http: { paths: [{ backend }] } })) },
  });
});

test("the nginx example suggests a valid page-names setting for server.yaml", () => {
  expect(pageNamesIn("packaging/nginx/ciruela.conf")).toEqual(["www.example.org"]);
});

test("uncommenting the closed-mode lines makes Traefik use TLS with the transport defined in the same file", () => {
  const text = readFileSync(INGRESS, "utf8").replace(
    /# (?=traefik\.|---|apiVersion:|kind:|metadata:|spec:)/g,
    "",
  );
  const [service, , transport] = Array.from(parseAllDocuments(text), (each): unknown => each.toJS());
  const { namespace } = loadManifests().service.metadata;
  expect(transport).toMatchObject({ kind: "ServersTransport", metadata: { name: "closed", namespace } });
  const annotations = {
    "traefik.ingress.kubernetes.io/service.serversscheme": "https",
    "traefik.ingress.kubernetes.io/service.serverstransport": `${namespace}-closed@kubernetescrd`,
  };
  expect(service).toMatchObject({ metadata: { annotations } });
});
