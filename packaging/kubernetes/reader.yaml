# An application that serves index.html from /site/current under the restricted pod security level. It works with
# ciruela.yaml and with the Helm chart. Install with: kubectl apply --filename reader.yaml
apiVersion: v1
kind: Namespace
metadata:
  name: ciruela-reader
  labels:
    pod-security.kubernetes.io/enforce: restricted
---
# The restricted level forbids hostPath volumes, but allows claims. Each namespace needs its own volume and claim.
apiVersion: v1
kind: PersistentVolume
metadata:
  name: ciruela-reader
spec:
  claimRef: { namespace: ciruela-reader, name: site }
  storageClassName: ""
  accessModes: [ReadOnlyMany]
  capacity: { storage: 1Gi } # Required, but not enforced.
  # Name the base directory. A deployment replaces the directory site/current, and a mount would keep the old one.
  local: { path: /srv/ciruela/site }
  # Unlike the access mode, this stops a pod that omits readOnly from changing the files.
  mountOptions: [ro]
  # Every node has its own copy. If only some nodes run a server, select those.
  nodeAffinity:
    required:
      nodeSelectorTerms:
        - matchExpressions: [{ key: kubernetes.io/os, operator: In, values: [linux] }]
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: site
  namespace: ciruela-reader
spec:
  volumeName: ciruela-reader
  storageClassName: ""
  accessModes: [ReadOnlyMany]
  resources:
    requests: { storage: 1Gi }
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: reader
  namespace: ciruela-reader
spec:
  replicas: 2
  selector:
    matchLabels:
      app: reader
  template:
    metadata:
      labels:
        app: reader
    spec:
      automountServiceAccountToken: false
      securityContext:
        # Any user can read the deployed files.
        runAsUser: 65534
        runAsGroup: 65534
        runAsNonRoot: true
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: reader
          image: docker.io/library/node:26-trixie-slim
          command:
            - node
            - -e
            - |
              const { readFile } = require("node:fs/promises");
              require("node:http").createServer((request, response) =>
                readFile("/site/current/index.html").then(
                  (page) => response.setHeader("Content-Type", "text/html").end(page),
                  () => response.writeHead(503).end(),
                ),
              ).listen(8080);
              process.on("SIGTERM", () => process.exit());
          ports:
            - { name: http, containerPort: 8080 }
          # A pod on a new node gets no traffic until the files have arrived there.
          readinessProbe:
            httpGet: { path: /, port: http }
          resources:
            requests: { cpu: 10m, memory: 64Mi }
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            # Do not add subPath: current, which would also keep the old version.
            - { name: site, mountPath: /site, readOnly: true }
      volumes:
        - name: site
          persistentVolumeClaim: { claimName: site, readOnly: true }
